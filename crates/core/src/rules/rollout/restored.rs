//! Tenants that have another version than their records name, because a restore has undone a change of their version.
//!
//! Only their agents know this, and report it as a trouble. No roll-out chooses a tenant whose record has the wanted version already, so
//! roll-outs list these tenants instead.

use super::has_failed;
use crate::model::rollout::{MemberStatus, Rollout};
use crate::model::{Kind, Name, Rejection, Tenant, Trouble};
use crate::state::State;

/// A tenant that got another class version after the restored backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diverged {
    /// The tenant's record.
    pub tenant: Tenant,
    /// The class and version that the tenant has in its cluster, as in `shop@2.0.0`.
    pub has: String,
}

impl Diverged {
    /// The cause and the next step, as a message for people.
    #[must_use]
    pub fn why(&self) -> String {
        let Self { tenant: Tenant { spec, .. }, has } = self;
        let (class, version) = (&spec.class, &spec.version);
        format!(
            "it keeps {has}, which it got after the restored backup; to give it version {version}, apply its document with \
             `class: {has}`, and then with `class: {class}@{version}`"
        )
    }
}

/// The tenants whose records name a version that they do not have.
#[must_use]
pub fn diverged_from(state: &State, class: &Name, version: &str) -> Vec<Diverged> {
    diverged(state, class).filter(|it| it.tenant.spec.version == version).collect()
}

/// The diverged tenants that a roll-out neither changes nor lists as members. In an undo these have a failed version, and otherwise they
/// lack the roll-out's version.
#[must_use]
pub fn left_by_restore(state: &State, rollout: &Rollout) -> Vec<Diverged> {
    let Rollout { class, version, is_undo, .. } = rollout;
    let is_concerned = |it: &Diverged| match it.has.split_once('@') {
        _ if !is_undo => it.tenant.spec.version == *version,
        Some((name, has)) => name == class.as_str() && (has == version || has_failed(state, class, has)),
        None => false,
    };
    let is_accounted_for = |it: &Diverged| match state.member_of(class, it.tenant.id).map(|member| &member.status) {
        Some(MemberStatus::Waiting | MemberStatus::Changing { .. }) => !rollout.state.has_ended(),
        Some(MemberStatus::Skipped(_) | MemberStatus::Failed { .. }) => true,
        Some(MemberStatus::Ready { .. } | MemberStatus::Unverified) | None => false,
    };
    diverged(state, class).filter(|it| !is_accounted_for(it) && is_concerned(it)).collect()
}

/// Refuses a diverged tenant any version but the one that it has. The service knows neither which of the two is newer, nor to which version
/// an undo would have to return.
pub(super) fn check_not_diverged(state: &State, tenant: &Tenant, version: &str) -> Result<(), Rejection> {
    let Some(has) = kept_class(state.trouble_of(tenant.id), tenant) else { return Ok(()) };
    if has.split_once('@') == Some((tenant.spec.class.as_str(), version)) {
        return Ok(());
    }
    let problem =
        format!("it keeps {has}, which it got after the restored backup; first roll out {has}, or apply its document with that version");
    Err(Rejection::InUse { kind: Kind::Tenant, name: tenant.spec.name.to_string(), problem })
}

/// The class and version that a tenant keeps against its record. If the record has got another version since the agent's report, the agent
/// will apply that version.
fn kept_class<'a>(trouble: Option<&'a Trouble>, tenant: &Tenant) -> Option<&'a str> {
    let (has, restored) = trouble?.undone_class_change()?;
    (restored.split_once('@') == Some((tenant.spec.class.as_str(), &tenant.spec.version))).then_some(has)
}

/// After a restore, this reads the troubles of all tenants.
fn diverged<'a>(state: &'a State, class: &'a Name) -> impl Iterator<Item = Diverged> + 'a {
    let facts = (state.incarnation().0 > 0).then(|| state.records.tenant_facts.iter()).into_iter().flatten();
    facts.filter_map(move |(id, facts)| {
        facts.trouble.as_ref()?.undone_class_change()?;
        let tenant = state.tenant_by_id(*id).filter(|tenant| tenant.spec.class == *class && !tenant.phase.is_deleted())?;
        Some(Diverged { has: kept_class(facts.trouble.as_ref(), &tenant)?.to_owned(), tenant })
    })
}
