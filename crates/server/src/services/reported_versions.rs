//! Removes from an agent's report what it says about a class version that the tenant no longer has. The agent reports the tenant again when
//! it has applied the change.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_class::class_digest;
use roadstead_core::model::rollout::MemberStatus;
use roadstead_core::model::{Name, Observation, ObservedPhase, TenantId, TroubleKind};
use roadstead_core::state::State;

/// The class versions that the objects of the reported tenants were rendered from.
pub(super) struct ReportedVersions<'a> {
    /// Digests by the UID of the tenant.
    reported: BTreeMap<&'a str, &'a str>,
    /// Digests by class and version, as far as they were needed.
    digests: BTreeMap<(Name, String), String>,
}

impl<'a> ReportedVersions<'a> {
    pub(super) fn new(tenants: &'a [v1::SeenTenant]) -> Self {
        let rendered = tenants.iter().filter(|seen| !seen.class_digest.is_empty());
        Self { reported: rendered.map(|seen| (seen.uid.as_str(), seen.class_digest.as_str())).collect(), digests: BTreeMap::new() }
    }

    /// `Running` counts only for the tenant's present version. Other phases always count.
    pub(super) fn drop_outdated_phases(&mut self, state: &State, observation: &mut Observation) {
        observation.report.tenants.retain(|seen| seen.phase != ObservedPhase::Running || !self.is_outdated(state, seen.id));
    }

    /// A roll-out fails a member that is blocked after its change, so the version from before the change must not block it.
    pub(super) fn drop_outdated_troubles(&mut self, state: &State, observation: &mut Observation) {
        for seen in observation.tenants.iter_mut().filter(|seen| matches!(seen.trouble, Some((TroubleKind::Blocked, _)))) {
            let member = state.tenant_by_id(seen.id).and_then(|tenant| state.member_of(&tenant.spec.class, seen.id));
            if member.is_some_and(|member| matches!(member.status, MemberStatus::Changing { .. })) && self.is_outdated(state, seen.id) {
                seen.trouble = state.facts_of(seen.id).and_then(|facts| facts.trouble.clone()).map(|known| (known.kind, known.why));
            }
        }
    }

    fn is_outdated(&mut self, state: &State, id: TenantId) -> bool {
        let Some(reported) = self.reported.get(id.to_string().as_str()) else { return false };
        let Some(tenant) = state.tenant_by_id(id) else { return false };
        let of_class =
            |(name, version): &(Name, String)| state.class(name.as_str(), version).map(|class| class_digest(class)).unwrap_or_default();
        self.digests.entry((tenant.spec.class, tenant.spec.version)).or_insert_with_key(of_class) != reported
    }
}
