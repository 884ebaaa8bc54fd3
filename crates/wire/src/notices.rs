//! Converts the notices of agents, and the sizes of volumes that have not grown. As in [`crate::observation`], texts are shortened
//! and unknown kinds are left out.

use roadstead_api::v1;
use roadstead_api::v1::tenant_notice::Kind;
use roadstead_core::model::notice::{MAX_NOTICE_BYTES, MAX_NOTICES, Notice, NoticeKind, NoticeReport, ShortVolumes};
use roadstead_core::model::{Bytes, MAX_VOLUMES, Name, one_line};

use crate::check::{At, Check};
use crate::report;

/// The notices in an observation, and each tenant's volumes that have not grown to their declared size. `own` is the cluster that the
/// agent's certificate names.
pub fn notices(check: &mut Check, own: &Name, wire: &v1::ObserveRequest) -> Option<NoticeReport> {
    let notices = check.list(At::Top("notices"), &wire.notices, MAX_NOTICES, |check, at, notice| {
        let (id, epoch) = check.tenant_and_epoch(at, &notice.uid, notice.epoch.as_ref())?;
        let kind = match notice.kind() {
            Kind::Unspecified => return Some(None),
            Kind::Repaired => NoticeKind::Repaired,
            Kind::QuiesceFailed => NoticeKind::QuiesceFailed,
        };
        Some(Some((id, Notice { number: notice.number, epoch, kind, message: one_line(&notice.message, MAX_NOTICE_BYTES) })))
    })?;
    let short_volumes = check.list(At::Top("tenants"), &wire.tenants, report::MAX_OBSERVED, |check, at, seen| {
        let (id, epoch) = check.tenant_and_epoch(at, &seen.uid, seen.epoch.as_ref())?;
        let volumes = check.list(at.field("short_volumes"), &seen.short_volumes, MAX_VOLUMES, |check, at, volume| {
            Some((check.name(at.field("name"), &volume.name)?, Bytes(volume.size_bytes)))
        })?;
        Some((id, epoch, ShortVolumes(volumes)))
    })?;
    Some(NoticeReport { cluster: own.clone(), uid: wire.uid.clone(), notices: notices.into_iter().flatten().collect(), short_volumes })
}

/// The kind and the message of a notice's event.
pub(crate) fn event(notice: &Notice) -> (&'static str, String) {
    let kind = match notice.kind {
        NoticeKind::Repaired => "repaired",
        NoticeKind::QuiesceFailed => "quiesce-failed",
    };
    (kind, notice.message.clone())
}
