//! What the agent does about manual changes of a tenant's objects.

/// What the agent does about drift. An object has drifted if it matched its rendering before, and was then edited, deleted, or lost its
/// labels. Secrets and the labels of namespaces are always repaired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Drift {
    /// Repairs the objects, including fields that were changed with `kubectl`.
    #[default]
    Repair,
    /// Only reports the objects. The agent overwrites them when the class, the tenant's values or the tenant's role change.
    Report,
}
