//! What every kind of cluster does with the secrets that callers give to tenants, and what it reports about them.
//!
//! An existing secret is deleted only if a caller has deleted it. If the placement service knows nothing about the secret, or the agent
//! cannot open it, the tenant keeps the secret that it has.

use roadstead_class::{GivenContent, GivenSecret, Rendered, SecretPlan};
use roadstead_core::model::Role;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::secret::SecretValues;
use roadstead_core::rules::secret::how_to_get_key;

/// What a cluster has under the name of a given secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    Nothing,
    Secret,
    /// Values that were generated for an earlier version of the class. They exist nowhere else, so they are never changed.
    Generated,
}

/// What must be done to a secret in the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    Write(&'a SecretValues),
    Delete,
}

/// A problem with a secret, as a message for people.
#[derive(Clone, Debug)]
enum Problem {
    /// The tenant's workloads are neither created nor changed.
    Blocks(String),
    /// The tenant runs with the secret that it has.
    Warns(String),
}

/// The change that a given secret needs. `is_written` tells whether the cluster has exactly these values.
///
/// Values are written only for a tenant that should run: values that the cluster refuses must not keep a tenant from being stopped.
pub(crate) fn change<'a>(
    role: Role,
    given: &'a GivenSecret,
    existing: Existing,
    is_written: impl FnOnce(&SecretValues) -> bool,
) -> Option<Change<'a>> {
    match (&given.content, existing) {
        (_, Existing::Generated) | (GivenContent::Unknown | GivenContent::Unreadable(_), _) => None,
        (GivenContent::Deleted, Existing::Nothing) => None,
        (GivenContent::Deleted, Existing::Secret) => Some(Change::Delete),
        (GivenContent::Values(_, values), Existing::Nothing | Existing::Secret) => {
            let is_wanted = role == Role::Run && given.missing_key(&values.keys()).is_none();
            (is_wanted && !is_written(values)).then_some(Change::Write(values))
        }
    }
}

/// Why a tenant that should run cannot get its workloads; `None` if it has all given secrets that it needs.
pub(crate) fn lack(intent: &TenantIntent, plans: &[SecretPlan], existing: impl Fn(&SecretPlan) -> Existing) -> Option<String> {
    plans.iter().filter(|_| intent.role == Role::Run).find_map(|plan| match problem(intent, plan, plan.given()?, existing(plan))? {
        Problem::Blocks(why) => Some(why),
        Problem::Warns(_) => None,
    })
}

/// A message if the tenant runs with a secret that the placement service could not write again.
pub(crate) fn warning(intent: &TenantIntent, plans: &[SecretPlan], existing: impl Fn(&SecretPlan) -> Existing) -> Option<String> {
    plans.iter().find_map(|plan| match problem(intent, plan, plan.given()?, existing(plan))? {
        Problem::Warns(why) => Some(why),
        Problem::Blocks(_) => None,
    })
}

/// What keeps a tenant's secrets from reaching the target of a move. `intent` is the intent of the source.
pub(crate) fn move_obstacles(intent: &TenantIntent, rendered: &Rendered) -> Vec<String> {
    let secrets = &intent.secrets;
    let mut to_copy = secrets.given.iter().filter(|secret| secret.peer_needs_copy).peekable();
    if secrets.peer.is_none() && to_copy.peek().is_some() {
        return vec![format!("the tenant has secrets, but the target's agent has reported no key: {}", how_to_get_key("TARGET"))];
    }
    let unreadable = to_copy.filter(|secret| secret.sealed.is_none()).map(|secret| unreadable(intent, secret.name.as_str()));
    unreadable.chain(missing(intent, rendered)).collect()
}

/// The secrets that callers must still give before the tenant can start in any cluster, as messages for people.
pub(crate) fn missing(intent: &TenantIntent, rendered: &Rendered) -> impl Iterator<Item = String> {
    rendered.secrets.iter().filter_map(|plan| {
        let given = plan.given().filter(|given| !matches!(given.content, GivenContent::Unreadable(_)))?;
        problem(intent, plan, given, Existing::Nothing).map(|(Problem::Blocks(why) | Problem::Warns(why))| why)
    })
}

fn problem(intent: &TenantIntent, plan: &SecretPlan, given: &GivenSecret, existing: Existing) -> Option<Problem> {
    let name = &plan.manifest.id.name;
    let command = set_command(intent, name);
    match (&given.content, existing) {
        (_, Existing::Generated) => {
            Some(Problem::Blocks(format!("the given secret `{name}` would overwrite generated values: use another name in the class")))
        }
        (GivenContent::Values(_, values), _) => {
            let key = given.missing_key(&values.keys())?;
            Some(Problem::Blocks(format!("its secret `{name}` lacks the key `{key}`: set the secret again with {command}")))
        }
        (GivenContent::Unreadable(_), Existing::Nothing) => Some(Problem::Blocks(unreadable(intent, name))),
        (GivenContent::Unreadable(_), Existing::Secret) => {
            Some(Problem::Warns(format!("{}; until then the tenant keeps its values", unreadable(intent, name))))
        }
        (GivenContent::Unknown, Existing::Secret) => Some(Problem::Warns(format!(
            "the placement service does not know its secret `{name}`: set it with {command}; until then the tenant keeps its values"
        ))),
        (GivenContent::Unknown | GivenContent::Deleted, _) if given.is_optional => None,
        (GivenContent::Unknown | GivenContent::Deleted, _) => {
            Some(Problem::Blocks(format!("it lacks its secret `{name}` ({}): set it with {command}", given.keys.join(", "))))
        }
    }
}

fn unreadable(intent: &TenantIntent, name: &str) -> String {
    format!("its secret `{name}` cannot be opened with the key of this cluster: set it again with {}", set_command(intent, name))
}

fn set_command(intent: &TenantIntent, name: &str) -> String {
    format!("`roadstead secret set {} {name}`", intent.name)
}
