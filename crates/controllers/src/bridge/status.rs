//! The status of an object. `Ready` says whether the customer can be served, and `Stalled` that a person must act.

use roadstead_api::v1;
use serde::{Deserialize, Serialize};

/// Keeps a status small, whatever a refusal quotes.
const MAX_MESSAGE_CHARS: usize = 1000;
const READY: &str = "Ready";

/// A revision of the service that can be compared: the incarnation, and the index in the log.
pub(super) type Position = (u32, u64);

pub(super) fn position(revision: Option<v1::Revision>) -> Option<Position> {
    revision.map(|revision| (revision.incarnation, revision.index))
}

/// The reason in the conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reason {
    Running,
    Asleep,
    Hibernated,
    Pending,
    InProgress,
    AgentSilent,
    ServiceUnavailable,
    Invalid,
    OwnerNotAllowed,
    NameInUse,
    Refused,
    VersionKept,
    Failed,
    Deleted,
    Missing,
}

impl Reason {
    /// The status of `Ready`, and whether the object is `Stalled`.
    fn conditions(self) -> (&'static str, bool) {
        match self {
            Self::Running | Self::Asleep => ("True", false),
            Self::Hibernated | Self::Pending | Self::InProgress => ("False", false),
            Self::AgentSilent | Self::ServiceUnavailable => ("Unknown", false),
            Self::Invalid
            | Self::OwnerNotAllowed
            | Self::NameInUse
            | Self::Refused
            | Self::VersionKept
            | Self::Failed
            | Self::Deleted
            | Self::Missing => ("False", true),
        }
    }

    /// Whether the bridge gives this reason only after it has compared the object's class with the tenant's.
    fn follows_comparison(self) -> bool {
        match self {
            Self::ServiceUnavailable | Self::Invalid | Self::OwnerNotAllowed | Self::NameInUse | Self::Deleted | Self::Missing => false,
            Self::Running
            | Self::Asleep
            | Self::Hibernated
            | Self::Pending
            | Self::InProgress
            | Self::AgentSilent
            | Self::Refused
            | Self::VersionKept
            | Self::Failed => true,
        }
    }

    pub(super) fn is_ready(self) -> bool {
        self.conditions().0 == "True"
    }

    pub(super) fn is_stalled(self) -> bool {
        self.conditions().1
    }
}

/// Whether a customer can be served, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Readiness {
    pub(super) reason: Reason,
    pub(super) message: String,
}

impl Readiness {
    pub(super) fn new(reason: Reason, message: impl AsRef<str>) -> Self {
        Self { reason, message: message.as_ref().chars().take(MAX_MESSAGE_CHARS).collect() }
    }

    /// For a tenant that has its desired state.
    pub(super) fn reached(state: v1::TenantState) -> Self {
        match state {
            v1::TenantState::Running => Self::new(Reason::Running, "the tenant runs"),
            v1::TenantState::Asleep => Self::new(Reason::Asleep, "the tenant sleeps, and starts at the next request"),
            _ => Self::new(Reason::Hibernated, "the tenant is stopped, and keeps its data"),
        }
    }

    /// The explanation of a pending tenant may name other owners' tenants, so only a namespace that `sees_all` gets it.
    pub(super) fn of_verdict(verdict: &v1::Verdict, sees_all: bool) -> Self {
        use v1::verdict::{Reason as Cause, Result as Outcome};
        let reason = match (verdict.result(), verdict.reason()) {
            (Outcome::Reached, _) => return Self::reached(verdict.state()),
            (_, Cause::Pending) if !sees_all => return Self::new(Reason::Pending, "no cluster has room for the tenant"),
            (_, Cause::Pending) => Reason::Pending,
            (_, Cause::AgentSilent) => Reason::AgentSilent,
            (Outcome::Waiting, _) => Reason::InProgress,
            (Outcome::Unknown | Outcome::Unspecified, _) => Reason::ServiceUnavailable,
            (Outcome::Failed, _) => Reason::Failed,
        };
        Self::new(reason, &verdict.message)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Condition {
    r#type: String,
    status: String,
    pub(super) reason: Reason,
    pub(super) message: String,
    last_transition_time: String,
    observed_generation: i64,
}

/// An absent field is written as `null`, which removes it in a merge patch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Status {
    pub(super) observed_generation: i64,
    /// The UID of the object's tenant. It stays when the tenant is gone, so that no empty tenant takes its place.
    pub(super) uid: Option<String>,
    /// The tenant's revision when the status last changed, before any deletion of the object. The object does not know of later events.
    pub(super) revision: Option<Position>,
    pub(super) class: Option<String>,
    pub(super) cluster: Option<String>,
    /// Present from the reason [`Reason::VersionKept`] until the object agrees with the tenant's class.
    pub(super) version_kept: Option<bool>,
    pub(super) conditions: Vec<Condition>,
}

impl Status {
    pub(super) fn ready(&self) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.r#type == READY)
    }

    /// The status that follows this one. `tenant` is `None` unless the object has a tenant.
    pub(super) fn next(&self, generation: i64, readiness: &Readiness, tenant: Option<&v1::Tenant>, now: jiff::Timestamp) -> Self {
        let condition = |name: &str, status: &str| {
            let earlier = self.conditions.iter().find(|it| it.r#type == name && it.status == status);
            Condition {
                r#type: name.to_owned(),
                status: status.to_owned(),
                reason: readiness.reason,
                message: readiness.message.clone(),
                last_transition_time: earlier.map_or_else(|| format!("{now:.0}"), |it| it.last_transition_time.clone()),
                observed_generation: generation,
            }
        };
        let (ready, is_stalled) = readiness.reason.conditions();
        let is_version_kept =
            readiness.reason == Reason::VersionKept || self.version_kept.is_some() && !readiness.reason.follows_comparison();
        Self {
            observed_generation: generation,
            version_kept: is_version_kept.then_some(true),
            uid: tenant.map(|tenant| tenant.uid.clone()).or_else(|| self.uid.clone()),
            revision: self.revision,
            class: tenant.and_then(|tenant| tenant.spec.as_ref()).map(|spec| format!("{}@{}", spec.class, spec.version)),
            cluster: tenant.and_then(|tenant| Some(tenant.status.as_ref()?.binding.as_ref()?.cluster.clone())),
            conditions: std::iter::once(condition(READY, ready)).chain(is_stalled.then(|| condition("Stalled", "True"))).collect(),
        }
    }
}
