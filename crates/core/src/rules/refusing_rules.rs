//! Names the tenants whose affinity rules refuse another tenant. The ledger only counts such rules, so this module reads the tenants of
//! whole clusters. Use it for explanations, not for decisions.

use crate::ledger::{Refusal, resident_detail};
use crate::model::{AffinityKind, AffinityTerm, ClusterId, Name, Owner, Share, TenantSpec, places};
use crate::schedule::{Explanation, Verdict};
use crate::state::State;

/// The maximum number of tenants that one refusal names.
const MAX_NAMED: usize = 3;

/// An affinity term of a placed tenant.
struct Rule {
    tenant: Name,
    cluster: ClusterId,
    term: AffinityTerm,
    /// The detail of the refusals that the term causes.
    detail: String,
}

/// Adds the names of tenants to the refusals that their rules cause. Names only tenants of owners for which `may_name` is true.
pub fn name_refusing_rules(state: &State, spec: &TenantSpec, explanation: &mut Explanation, may_name: &dyn Fn(&Owner) -> bool) {
    let rules = rules_about(state, spec, may_name);
    for (cluster, verdict) in &mut explanation.clusters {
        let Verdict::Refuses(refusals) = verdict else { continue };
        for refusal in refusals {
            let Refusal::Constraint { detail, .. } = refusal else { continue };
            let refuses = |rule: &&Rule| match rule.term.kind {
                AffinityKind::Together => true,
                AffinityKind::Apart => state.ledger().share_a_domain(&rule.term.topology, rule.cluster, *cluster),
            };
            let refusing = rules.iter().filter(|rule| rule.detail == *detail).filter(refuses);
            let mut names: Vec<&str> = refusing.map(|rule| rule.tenant.as_str()).take(MAX_NAMED + 1).collect();
            let more = if names.len() > MAX_NAMED { " and others" } else { "" };
            names.truncate(MAX_NAMED);
            if !names.is_empty() {
                detail.push_str(&format!(": see the constraints of tenant {}{more}", names.join(", ")));
            }
        }
    }
}

/// The terms of other tenants that target a tenant.
fn rules_about(state: &State, spec: &TenantSpec, may_name: &dyn Fn(&Owner) -> bool) -> Vec<Rule> {
    let mut rules = Vec::new();
    for cluster in state.ledger().clusters_with_terms_for(spec) {
        for tenant in state.tenants_of_cluster(cluster).filter(|tenant| tenant.spec.name != spec.name && may_name(&tenant.spec.owner)) {
            if places(&tenant).iter().any(|place| place.share == Share::Full && place.binding.cluster == cluster) {
                let terms = tenant.spec.constraints.affinity.iter().filter(|term| term.target.includes(spec));
                rules.extend(terms.map(|term| Rule {
                    tenant: tenant.spec.name.clone(),
                    cluster,
                    term: term.clone(),
                    detail: resident_detail(term.kind, &term.topology),
                }));
            }
        }
    }
    rules.sort_by(|one, other| one.tenant.cmp(&other.tenant));
    rules
}
