//! What a request and the tenant's class say about a move, and which limits of the stop follow from that.

use serde::{Deserialize, Serialize};

use crate::model::grown::Grown;
use crate::model::{Millis, MovePolicy, Window};

/// The maximum number of obstacles that one side reports.
pub const MAX_OBSTACLES: usize = 16;
/// The maximum number of claims that a move leaves behind.
pub const MAX_LEFT_CLAIMS: usize = 64;

/// How a tenant should move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredOptions", into = "StoredOptions")]
pub struct MoveOptions {
    /// The tenant is stopped only if the last copy is predicted to take no longer than this. If `None`, the class or the policy decides.
    pub max_stop: Option<Millis>,
    /// The move is aborted if the tenant has been stopped for this long before the switch. If `None`, the class or the policy decides.
    /// Requires [`crate::model::FeatureLevel::BOUNDED_STOPS`].
    pub deadline: Option<Millis>,
    /// Whether the switch waits for an operator.
    pub hold: bool,
    /// How long the source keeps its volumes after the switch.
    pub soak: Millis,
    /// When the tenant may be stopped. If `None`, the policy's window applies.
    pub window: Option<Window>,
    /// Whether the caller accepts the loss of a volume that is being deleted.
    pub accepts_loss: bool,
    /// Claims in the tenant's namespace that other controllers created, and that the caller agrees to leave behind. At most
    /// [`MAX_LEFT_CLAIMS`].
    pub leave: Vec<String>,
}

impl MoveOptions {
    /// Whether maintenance windows apply to the move. They do not if the caller decides when the tenant is stopped.
    #[must_use]
    pub fn needs_maintenance_window(&self) -> bool {
        !self.hold && self.window.is_none()
    }

    /// Each limit comes from the request, else from the class, which the `source` has checked, else from the policy.
    #[must_use]
    pub fn limits(&self, source: &MoveCheck, policy: &MovePolicy) -> StopLimits {
        let max_stop = self.max_stop.or(source.max_stop).unwrap_or(policy.max_stop);
        StopLimits { max_stop, deadline: self.deadline.or(source.deadline).or(policy.deadline) }
    }
}

impl Default for MoveOptions {
    fn default() -> Self {
        let soak = Millis::from_secs(24 * 3600);
        Self { max_stop: None, deadline: None, hold: false, soak, window: None, accepts_loss: false, leave: Vec::new() }
    }
}

/// The limits that hold for one stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopLimits {
    /// See [`MoveOptions::max_stop`].
    pub max_stop: Millis,
    /// See [`MoveOptions::deadline`].
    pub deadline: Option<Millis>,
}

impl StopLimits {
    /// The longest last copy that fits both limits.
    #[must_use]
    pub fn last_copy(self) -> Millis {
        self.deadline.map_or(self.max_stop, |deadline| deadline.min(self.max_stop))
    }
}

/// Whether the gate in one cluster can hold the tenant's requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GateState {
    /// Requests pass through the gate, or the tenant needs none.
    #[default]
    Ready,
    /// The agent ends this state within a few minutes.
    Starting,
    /// The text is the cause, for people. At most [`crate::model::MAX_WHY_BYTES`].
    Failed(String),
}

/// What an agent finds out about a move before the tenant is stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredCheck", into = "StoredCheck")]
pub struct MoveCheck {
    /// What prevents the move in this cluster, as messages for people. At most [`MAX_OBSTACLES`] messages of
    /// [`crate::model::MAX_WHY_BYTES`].
    pub obstacles: Vec<String>,
    /// The longest last copy that the class allows for this tenant.
    pub max_stop: Option<Millis>,
    /// The time in which the class expects the tenant to become ready.
    pub ready_within: Option<Millis>,
    /// The time that the class allows for the steps that stop the tenant.
    pub stop_within: Option<Millis>,
    /// The class's deadline for this tenant. This field and the following require [`crate::model::FeatureLevel::BOUNDED_STOPS`].
    pub deadline: Option<Millis>,
    /// How long the tenant serves in its target before the agent reports that it runs.
    pub time_to_prove: Millis,
    pub gate: GateState,
}

impl MoveCheck {
    /// Drops the fields that require [`crate::model::FeatureLevel::BOUNDED_STOPS`].
    pub fn drop_newer_fields(&mut self) {
        (self.deadline, self.time_to_prove, self.gate) = Default::default();
    }
}

type StoredOptions = (Grown<Millis, Option<Millis>>, bool, Millis, Option<Window>, bool, Vec<String>);

impl From<MoveOptions> for StoredOptions {
    fn from(MoveOptions { max_stop, deadline, hold, soak, window, accepts_loss, leave }: MoveOptions) -> Self {
        (Grown::of(max_stop, deadline), hold, soak, window, accepts_loss, leave)
    }
}

impl From<StoredOptions> for MoveOptions {
    fn from((grown, hold, soak, window, accepts_loss, leave): StoredOptions) -> Self {
        let (max_stop, deadline) = grown.split();
        Self { max_stop, deadline, hold, soak, window, accepts_loss, leave }
    }
}

type StoredCheck = (Vec<String>, Option<Millis>, Option<Millis>, Grown<Millis, (Option<Millis>, Millis, GateState)>);

impl From<MoveCheck> for StoredCheck {
    fn from(MoveCheck { obstacles, max_stop, ready_within, stop_within, deadline, time_to_prove, gate }: MoveCheck) -> Self {
        (obstacles, max_stop, ready_within, Grown::of(stop_within, (deadline, time_to_prove, gate)))
    }
}

impl From<StoredCheck> for MoveCheck {
    fn from((obstacles, max_stop, ready_within, grown): StoredCheck) -> Self {
        let (stop_within, (deadline, time_to_prove, gate)) = grown.split();
        Self { obstacles, max_stop, ready_within, stop_within, deadline, time_to_prove, gate }
    }
}
