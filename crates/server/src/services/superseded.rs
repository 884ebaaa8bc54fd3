//! Answers which of a cluster's running orphans a failover has replaced.

use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::Name;
use roadstead_core::model::orphans::MAX_ORPHANS;
use roadstead_core::rules::intent::{of_purged_orphan, of_superseded};
use roadstead_core::state::State;
use roadstead_wire::class;
use roadstead_wire::intent::wire_intent;
use roadstead_wire::values::{revision, tenant_id};

/// An answer takes no further tenant above this size. The next report names the others again.
const MAX_BYTES: usize = 1 << 20;

pub(super) fn intents(state: &State, cluster: &Name, running: &[v1::SeenTenant]) -> Option<v1::WatchIntentResponse> {
    let (own, mut answer, mut bytes) = (state.cluster(cluster.as_str())?.id, v1::WatchIntentResponse::default(), 0);
    let intent = |seen: &v1::SeenTenant| {
        let (id, epoch) = tenant_id(&seen.uid).zip(revision(&seen.epoch?))?;
        state.tenant_by_id(id).map_or_else(|| of_purged_orphan(state, id, own, epoch), |tenant| of_superseded(state, &tenant, own, epoch))
    };
    for wanted in running.iter().take(MAX_ORPHANS).filter_map(intent).map(|intent| wire_intent(&intent)) {
        let is_new = answer.classes.iter().all(|it| (&it.name, &it.version) != (&wanted.class, &wanted.version));
        let class = state.class(&wanted.class, &wanted.version).filter(|_| is_new).map(|found| class::wire(found, 0));
        bytes += wanted.encoded_len() + class.as_ref().map_or(0, Message::encoded_len);
        answer.classes.extend(class);
        answer.tenants.push(wanted);
        if bytes > MAX_BYTES {
            break;
        }
    }
    (bytes > 0).then_some(answer)
}
