//! Finds the targets in which a tenant's hostnames would lose their routes or their certificates. The service never chooses such a target.

use crate::model::{Cluster, ClusterId, Served, Tenant};
use crate::state::State;

/// What a tenant's hostnames would lose in `target`, as a message for people. `None` also if one of the two agents does not report it.
#[must_use]
pub fn loss_in(state: &State, tenant: &Tenant, target: &Cluster) -> Option<String> {
    let (name, best) = (&target.spec.name, target.entry.support.as_ref()?.best);
    (best < present(state, tenant)).then(|| match best {
        Served::Nothing => format!("its hostnames would have no route in {name}, which has joined without --ingress or --gateway"),
        Served::Routes | Served::Certificates => format!("it would lose HTTPS in {name}, which has joined without --cluster-issuer"),
    })
}

/// One of the messages of [`loss_in`], if it has one for every open cluster but `source`.
pub(crate) fn loss_everywhere(state: &State, tenant: &Tenant, source: ClusterId) -> Option<String> {
    let open = state.clusters().filter(|it| it.id != source && !it.spec.is_closed());
    open.map(|it| loss_in(state, tenant, it)).collect::<Option<Vec<_>>>()?.into_iter().next()
}

/// The clusters for which [`loss_in`] has a message.
pub(crate) fn worse_targets(state: &State, tenant: &Tenant) -> Vec<ClusterId> {
    let present = present(state, tenant);
    if present == Served::Nothing {
        return Vec::new();
    }
    state.clusters().filter(|it| it.entry.support.as_ref().is_some_and(|support| support.best < present)).map(|it| it.id).collect()
}

fn present(state: &State, tenant: &Tenant) -> Served {
    let cluster = tenant.phase.binding().filter(|_| !tenant.spec.hostnames.is_empty()).and_then(|at| state.cluster_by_id(at.cluster));
    let mut classes = cluster.into_iter().flat_map(|cluster| &cluster.entry.support).flat_map(|support| &support.classes);
    classes.find(|(class, _)| *class == tenant.spec.class).map_or(Served::Nothing, |(_, served)| *served)
}
