//! Converts the volumes that moves have left behind.

use roadstead_api::v1;
use roadstead_core::model::Tenant;
use roadstead_core::model::migration::{OldCopy, OldCopyEvent};
use roadstead_core::rules::migration::{OldCopyWait, old_copy_wait, old_volumes};
use roadstead_core::state::State;

use crate::values::wire_timestamp;

/// The old copies of a tenant, followed by the source of a migration in its soak time.
#[must_use]
pub fn wire_all(state: &State, tenant: &Tenant) -> Vec<v1::OldCopy> {
    let wire = |copy: &OldCopy| v1::OldCopy {
        cluster: state.cluster_by_id(copy.binding.cluster).map(|cluster| cluster.spec.name.to_string()).unwrap_or_default(),
        keep_until: Some(wire_timestamp(copy.until)),
        storage_bytes: copy.spec.requests.total.storage.0,
        deleting: copy.is_being_deleted(),
        note: note(state, tenant, copy),
        forwarding: copy.only_forwards(),
    };
    old_volumes(state, tenant).iter().map(wire).collect()
}

fn note(state: &State, tenant: &Tenant, copy: &OldCopy) -> String {
    let wait = old_copy_wait(state, tenant, copy, state.time()).filter(|wait| !matches!(wait, OldCopyWait::SoakEnd | OldCopyWait::Removal));
    // The agent's advice about a lost volume assumes that the tenant should run in its cluster.
    let lost = copy.has_lost_volume().then(|| "it has lost a volume, so the tenant cannot return to it".to_owned());
    let trouble = lost.or_else(|| copy.facts.trouble.as_ref().map(|trouble| trouble.why.clone()));
    wait.map(|wait| wait.to_string()).into_iter().chain(trouble).collect::<Vec<_>>().join("; ")
}

/// The kind and the message of an event about the old copy in a cluster.
pub(crate) fn event(cluster: &str, event: OldCopyEvent) -> (&'static str, String) {
    match event {
        OldCopyEvent::Kept { until } => {
            let until = wire_timestamp(until);
            (
                "old-copy-kept",
                format!("{cluster} keeps an old copy until {until}; the way back there is now `roadstead move --to {cluster}`"),
            )
        }
        OldCopyEvent::Forwards => (
            "old-copy-forwards",
            format!("{cluster} has deleted the old volumes, and goes on forwarding, because requests still arrive there"),
        ),
        OldCopyEvent::Deleted => ("old-copy-deleted", format!("its old copy in {cluster} is deleted")),
        OldCopyEvent::Needed => {
            ("old-copy-needed", format!("it has lost data, so it can return to {cluster}; `roadstead describe migration` shows how"))
        }
        OldCopyEvent::Orphaned => ("old-copy-orphaned", format!("its old copy in {cluster} is an orphan now, which only you can delete")),
        OldCopyEvent::UsedAgain => {
            let outcome = "the tenant stays there, or else only you can delete that copy";
            ("old-copy-used", format!("it has moved into its old copy in {cluster} since the restored backup: {outcome}"))
        }
    }
}
