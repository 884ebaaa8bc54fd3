//! Hypothetical placements: where new tenants would be placed.

use super::{WorkingCopy, explain_admission};
use crate::model::{Rejection, TenantSpec};
use crate::rules::{self, hostnames, name_refusing_rules, resolve};
use crate::schedule::Explanation;
use crate::state::State;

/// Places hypothetical tenants one after the other. Each placed tenant counts when the next tenant is placed. The state does not change.
#[derive(Clone, Debug)]
pub struct WhatIf<'a> {
    state: &'a State,
    working: WorkingCopy,
}

impl<'a> WhatIf<'a> {
    /// Begins with the present state of the fleet.
    #[must_use]
    pub fn new(state: &'a State) -> Self {
        Self { state, working: WorkingCopy::new(state) }
    }

    /// Where the next tenant would be placed. The second value is the rejection if the owner's quota does not allow the tenant.
    ///
    /// # Errors
    /// The rejection, if the spec is invalid or has a hostname of another owner.
    pub fn place(&mut self, mut spec: TenantSpec) -> Result<(Explanation, Option<Rejection>), Rejection> {
        resolve(self.state, &mut spec)?;
        hostnames::check(self.state, &spec, self.state.tenant(spec.name.as_str()).as_ref().map(|tenant| &tenant.spec))?;
        let WorkingCopy { ledger, proposed, .. } = &self.working;
        let mut explanation = explain_admission(ledger, &proposed.combined_with(self.state), &spec, self.state.survive());
        name_refusing_rules(self.state, &spec, &mut explanation, &|_| true);
        let wanted = explanation.decision.is_ok().then_some(spec.requests.total);
        let quota = rules::check_quota_with(self.state, ledger.owner_use(&spec.owner), &spec.owner, None, wanted).err();
        if let (Ok(placement), None) = (&explanation.decision, &quota) {
            self.working.reserve_new(&spec, placement.cluster, placement.shard);
        }
        Ok((explanation, quota))
    }
}
