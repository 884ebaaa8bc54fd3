//! What a migration can wait for, with the message for the operator.

use super::Missing;
use crate::model::migration::Side;
use crate::model::shared_storage::VolumePlan;
use crate::model::{Desired, Millis, Name};
use crate::rules::maintenance::Closed;

/// What a migration waits for. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Waits {
    /// An operator paused the migration.
    #[error("it is paused; resume it to go on")]
    Paused,
    /// An agent does not report.
    #[error("the agent of the {} does not report", match .0 { Side::Source => "source", Side::Target => "target" })]
    Silent(Side),
    /// The target's agent cannot open all secrets that callers have given to the tenant.
    #[error("the source's agent encrypts the tenant's secrets for the target; `roadstead secret list` shows whether it can open them")]
    Secrets,
    /// An operator must request the switch.
    #[error("it is ready and waits for the switch")]
    Switch,
    /// The tenant would lose a volume, and the caller has not accepted this.
    #[error(
        "a volume of the tenant is being deleted, and would be lost when the tenant is stopped; copying goes on; confirm the switch with --i-know"
    )]
    Confirmation,
    /// The source has the only copy of some data.
    #[error(
        "the tenant has lost a volume or secret in the target, or is about to, so the source keeps its copy; `roadstead migration back` rescues a volume that is being deleted, and `roadstead migration revert` replaces a lost one"
    )]
    LostData,
    /// The tenant is not ready in its target, or was stopped after a start that failed ([`crate::model::migration::SoakEnd::AfterStart`]).
    #[error(
        "the tenant has failed in the target, or is stopped and its class may not start there, so the source keeps its volumes; `roadstead migration back` returns it, and `roadstead migration finish` or a purge deletes them"
    )]
    FailedStart,
    /// The stop of a returning tenant does not end. The text is the tenant's trouble.
    #[error("the tenant is down, and returns as soon as its stop ends: {0}")]
    NotStopped(String),
    /// One side has lost a detached volume. The text names the next steps.
    #[error("{0}")]
    DetachedVolume(String),
    /// The migration cannot go on, and an abort would delete the only copy of some data.
    #[error(
        "it cannot go on, and its target has the only copy of data that the source has lost; run `roadstead migration confirm-stopped` to start from that copy, or save the data and run `roadstead migration abort --i-know`"
    )]
    OnlyCopy,
    /// An agent has found that the tenant might not start again.
    #[error("it is not stopped, because it might stay down: {0}; `roadstead migration switch --i-know` stops it anyway")]
    CannotStart(String),
    /// The last copy would probably fail, so the tenant is not stopped.
    #[error("the copy does not go on at present; the tenant is not stopped until another round is verified")]
    StalledCopy,
    /// Requests would fail during the stop.
    #[error("it is ready, and waits until its gates can hold requests, and for requests that take long")]
    StartingGate,
    /// The policy forbids a stop without gates. The text is the cause.
    #[error("it is not stopped, because its requests would fail meanwhile: {0}; `roadstead migration switch` stops it anyway")]
    FailedGate(String),
    /// Rounds go on until the last copy fits into the longest stop.
    #[error("the last copy would take {predicted}, longer than the allowed {allowed}; copying goes on")]
    ShorterStop {
        /// How long the last copy would take.
        predicted: Millis,
        /// The longest stop that is allowed.
        allowed: Millis,
    },
    /// The tenant may be stopped only in a window.
    #[error("it is ready and waits for the window {window}, which opens in {opens_in}")]
    Window {
        /// The window, as users write it.
        window: String,
        /// Time until the window opens.
        opens_in: Millis,
    },
    /// The tenant may be stopped only in its maintenance windows.
    #[error("it is ready, but {0}")]
    Maintenance(Closed),
    /// The plan that began the migration is paused.
    #[error("it is ready, but the plan {0} is paused")]
    PausedPlan(Name),
    /// A canary of the plan that began the migration has only just started, or is not ready any more.
    #[error("it is ready, and waits until the canary {0} has run for a minute and has no trouble; see `roadstead describe tenant {0}`")]
    Canary(Name),
    /// Another member of the tenant's group is not ready for the same step.
    #[error("it is ready, and waits for tenant {0}, which moves together with it; see `roadstead describe migration {0}`")]
    Companion(Name),
    /// More rounds do not help, and no window allows a longer stop.
    #[error(
        "the last copy would take {predicted}, longer than the allowed {allowed}, and more rounds do not shorten it; request the switch, or abort the migration"
    )]
    TooLong {
        /// How long the last copy would take.
        predicted: Millis,
        /// The longest stop that is allowed.
        allowed: Millis,
    },
    /// More rounds do not help, and a stop would end in an abort.
    #[error(
        "the shutdown and the last copy would take {predicted} or more, too long for the deadline of {deadline}; abort the migration, and move with a longer `--deadline`"
    )]
    MissesDeadline { predicted: Millis, deadline: Millis },
    /// An older cluster must give up its shared disks first, and stays while requests arrive.
    #[error(
        "an older cluster shares its disks, and still forwards requests; see `roadstead get routes`, or run `roadstead migration finish`"
    )]
    Forwarder,
    /// The next step needs evidence.
    #[error(transparent)]
    Evidence(#[from] Missing),
}

impl Waits {
    /// Whether the wait will probably not end unless an operator repairs or decides something.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::Silent(_)
            | Self::Confirmation
            | Self::LostData
            | Self::FailedStart
            | Self::NotStopped(_)
            | Self::DetachedVolume(_)
            | Self::OnlyCopy
            | Self::CannotStart(_)
            | Self::StalledCopy
            | Self::FailedGate(_)
            | Self::Forwarder
            | Self::TooLong { .. }
            | Self::MissesDeadline { .. } => true,
            Self::Maintenance(closed) => closed.opens_in.is_none(),
            Self::Paused
            | Self::Secrets
            | Self::StartingGate
            | Self::Switch
            | Self::ShorterStop { .. }
            | Self::Window { .. }
            | Self::PausedPlan(_)
            | Self::Canary(_)
            | Self::Companion(_)
            | Self::Evidence(_) => false,
        }
    }

    /// Whether an operator has chosen this wait, with a pause, a hold or a window.
    pub(crate) fn is_chosen(&self) -> bool {
        matches!(self, Self::Paused | Self::PausedPlan(_) | Self::Switch | Self::Window { .. } | Self::Maintenance(_))
    }

    /// The message for a migration whose volumes take these ways. If all volumes are reattached, no data is copied or deleted.
    #[must_use]
    pub fn message(&self, volumes: VolumePlan, desired: Desired) -> String {
        match self {
            Self::Evidence(Missing::Stopped) if desired != Desired::Running => {
                return "the source confirms that the tenant is stopped".to_owned();
            }
            Self::Evidence(Missing::Running) if desired != Desired::Running => {
                return "the target takes the stopped tenant over".to_owned();
            }
            _ => {}
        }
        let without_copy = match self {
            Self::Evidence(Missing::FirstRound) => Some("the target receives the secrets and the description of the disks"),
            Self::Evidence(Missing::FinalRound) => Some("the source detaches the disks, and the target binds its claims to them"),
            Self::Evidence(Missing::SoakEnd) => Some("the tenant can return with its disks until the soak time has passed"),
            Self::Evidence(Missing::Removal) => Some("the other cluster deletes the tenant's namespace, and leaves the disks alone"),
            _ => None,
        };
        without_copy.filter(|_| volumes == VolumePlan::AllReattached).map_or_else(|| self.to_string(), str::to_owned)
    }
}
