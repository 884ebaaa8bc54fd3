//! Builds reports: what has changed since the last report that was accepted.

use std::collections::BTreeMap;

use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::migration::{MoverSupport, ObservedProgress};
use roadstead_core::model::sleep::Activity;
use roadstead_core::model::static_volumes::StaticVolumes;
use roadstead_core::model::{Capacity, ClusterDetails, ClusterEntry, ClusterInfo, GrowthRoom, Revision, TenantId};
use roadstead_core::reconcile::Condition;
use roadstead_wire::{details, inventory, movers, values};

use super::sleep::SleepReports;
use super::tenant::{TenantReport, Waits};
use super::trouble_log::Trouble;
use crate::engine::movers::MoverReport;
use crate::engine::status::ClusterStatus;
use crate::notices::Notices;

/// The largest number of tenants in a report of changes. A complete report has no such limit.
const MAX_CHANGED_TENANTS: usize = 1000;
/// A report contains tenants in full until it has this many bytes. This is a quarter of the largest message that the placement service
/// accepts. A complete report contains the remaining tenants in short form, with at most 130 bytes for each tenant. Therefore a complete
/// report has room for twice the largest number of tenants in a cluster.
const MAX_FULL_BYTES: usize = 1 << 20;

/// Builds the next report from the current status and the last accepted reports.
#[derive(Debug, Default)]
pub(super) struct ReportBuilder {
    /// What the placement service knows: the last accepted value of each item.
    accepted: Contents,
    waits: Waits,
    sleep: SleepReports,
    /// The sleepers for which the last call of [`Self::build`] has found nothing to report.
    pub(super) quiet: Vec<TenantId>,
    /// Notices for the next report.
    pub(super) notices: Notices,
    /// The revision in the placement service's request for a complete report; `None` if no such request is open.
    complete_at: Option<Revision>,
    /// What the last report said about secrets. Every report repeats it, because an older feature level drops it.
    secrets: Option<v1::SecretsReport>,
    /// The same for backups.
    backups: Vec<v1::BackupNews>,
    /// The last report; `None` after the report was answered or lost.
    sent: Option<Sent>,
}

/// The contents of a report.
#[derive(Debug, Default)]
struct Contents {
    tenants: BTreeMap<TenantId, TenantReport>,
    capacity: Option<Capacity>,
    growth: Option<GrowthRoom>,
    info: Option<ClusterInfo>,
    details: Option<ClusterDetails>,
    mover_support: Option<MoverSupport>,
    movers: BTreeMap<TenantId, MoverReport>,
    copies: BTreeMap<TenantId, ObservedProgress>,
    entry: Option<ClusterEntry>,
    static_volumes: Option<StaticVolumes>,
    orphans: Option<Vec<String>>,
}

#[derive(Debug)]
struct Sent {
    contents: Contents,
    is_complete: bool,
    notices: Vec<v1::TenantNotice>,
}

impl ReportBuilder {
    /// Forgets all accepted values, because another agent may have reported other values while this agent was disconnected.
    pub(super) fn restart(&mut self) {
        self.failed();
        *self = Self { notices: std::mem::take(&mut self.notices), waits: std::mem::take(&mut self.waits), ..Self::default() };
    }

    /// Reports every tenant again, in as many reports as necessary. The placement service may have dropped a value, or may interpret the
    /// value differently now.
    pub(super) fn repeat(&mut self) {
        // Send these values again, too: at an older feature level, the placement service accepts them without storing them.
        (self.accepted.details, self.accepted.growth, self.accepted.mover_support) = (None, None, None);
        (self.accepted.entry, self.accepted.static_volumes, self.accepted.orphans) = (None, None, None);
        self.accepted.movers.clear();
        self.accepted.copies.clear();
        self.accepted.tenants.clear();
        self.sleep.repeat();
    }

    pub(super) fn repeat_tenant(&mut self, id: TenantId) {
        self.accepted.tenants.remove(&id);
    }

    /// Whether the next status may omit a tenant that has not changed.
    pub(super) fn may_omit(&self, id: TenantId) -> bool {
        self.complete_at.is_none() && self.accepted.tenants.contains_key(&id) && self.sleep.has_accepted(id)
    }

    /// The troubles of the tenants in the last report.
    pub(super) fn troubles(&self) -> impl Iterator<Item = (TenantId, Option<&Trouble>)> {
        let tenants = self.sent.iter().flat_map(|sent| &sent.contents.tenants);
        tenants.map(|(id, report)| (*id, report.trouble()))
    }

    /// Whether the last report was not answered yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.sent.is_some()
    }

    /// Whether the last call of [`Self::build`] has left out a tenant's start only because it must run a little longer.
    pub(super) fn has_trial(&self) -> bool {
        self.waits.has_trial
    }

    /// Handles the loss of the last report or of its answer.
    pub(super) fn failed(&mut self) {
        (self.secrets, self.backups) = (None, Vec::new());
        self.notices.extend(self.sent.take().into_iter().flat_map(|sent| sent.notices));
    }

    pub(super) fn accepted(&mut self, answer: &v1::ObserveResponse) {
        let Some(Sent { contents, is_complete, .. }) = self.sent.take() else { return };
        let Contents { tenants, capacity, growth, info, details, mover_support, movers, copies, entry, static_volumes, orphans } = contents;
        self.sleep.accepted();
        let known = &mut self.accepted;
        known.tenants.extend(tenants);
        known.capacity = capacity.or(known.capacity.take());
        known.growth = growth.or(known.growth.take());
        known.info = info.or(known.info.take());
        known.details = details.or(known.details.take());
        known.mover_support = mover_support.or(known.mover_support.take());
        known.entry = entry.or(known.entry.take());
        known.static_volumes = static_volumes.or(known.static_volumes.take());
        known.orphans = orphans.or(known.orphans.take());
        known.movers.extend(movers);
        known.copies.extend(copies);
        if is_complete {
            self.complete_at = None;
        }
        if answer.complete_wanted {
            self.complete_at = answer.revision.as_ref().and_then(values::revision);
        }
    }

    /// Returns the next report. Returns `None` if nothing has changed and `is_required` is false.
    pub(super) fn build(&mut self, status: &ClusterStatus<'_>, is_required: bool) -> Option<v1::ObserveRequest> {
        // A complete report must wait until this agent has acted on an intent of the requested incarnation. Before that, another agent may
        // still act on an older intent.
        let complete_at = self.complete_at.filter(|at| status.is_settled && status.generation.incarnation == at.incarnation);
        self.waits.has_trial = false;
        self.quiet.clear();
        let mut tenants = self.tenants(status, complete_at.is_some());
        if complete_at.is_some() {
            tenants.extend(status.orphans.iter().filter_map(|(id, seen)| Some((*id, TenantReport::orphan(*id, seen)?))));
        }
        let contents = Contents {
            tenants,
            capacity: changed(self.accepted.capacity.as_ref(), status.capacity),
            growth: changed(self.accepted.growth.as_ref(), status.growth),
            info: changed(self.accepted.info.as_ref(), status.info.as_ref()),
            details: changed(self.accepted.details.as_ref(), Some(status.details)),
            mover_support: changed(self.accepted.mover_support.as_ref(), Some(&status.mover_support)),
            movers: self.movers(status),
            copies: self.copies(status),
            entry: changed(self.accepted.entry.as_ref(), status.entry.as_ref()),
            static_volumes: changed(self.accepted.static_volumes.as_ref(), Some(status.static_volumes)),
            orphans: status
                .orphan_namespaces
                .filter(|now| complete_at.is_some() || self.accepted.orphans.as_deref() != Some(now))
                .map(Vec::from),
        };
        let notices = self.notices.take();
        let sleep = if status.sleep.is_empty() { Vec::new() } else { self.sleep.news(&status.sleep, status.omitted, status.time) };
        let seen_asleep = |id: &TenantId| status.sleep.binary_search_by_key(id, |seen| seen.id).ok().map(|index| &status.sleep[index]);
        self.quiet.retain(|id| seen_asleep(id).is_some_and(|seen| seen.activity == Activity::Asleep && self.sleep.is_accepted(seen)));
        let has_secrets = self.secrets.as_ref() != status.secrets;
        if contents.is_empty()
            && notices.is_empty()
            && sleep.is_empty()
            && !has_secrets
            && self.backups == status.backups
            && complete_at.is_none()
            && !is_required
        {
            return None;
        }
        (self.secrets, self.backups) = (status.secrets.cloned(), status.backups.clone());
        let running = status
            .orphans
            .iter()
            .filter(|(_, seen)| !seen.stopped || seen.may_sleep)
            .filter_map(|(id, seen)| TenantReport::orphan(*id, seen));
        let report = v1::ObserveRequest {
            uid: status.uid.to_owned(),
            notices: notices.clone(),
            settings_json: status.settings.to_owned(),
            secrets: self.secrets.clone(),
            backups: self.backups.clone(),
            sleep: sleep.iter().map(roadstead_wire::sleep::wire_seen).collect(),
            running_orphans: running.map(|report| report.to_wire()).collect(),
            capacity: contents.capacity.as_ref().map(inventory::wire_capacity),
            info: contents.info.as_ref().map(inventory::wire_info),
            tenants: contents.tenants.values().map(TenantReport::to_wire).collect(),
            complete_at: complete_at.map(values::wire_revision),
            details: contents.details.as_ref().map(|known| details::wire(known, None)),
            growth: contents.growth.as_ref().map(inventory::wire_growth),
            mover_support: contents.mover_support.as_ref().map(|support| v1::MoverSupport {
                problem: support.problem.clone(),
                relay: support.relay.clone(),
                shared_drivers: status.shared_drivers.to_vec(),
            }),
            movers: contents
                .movers
                .values()
                .map(|report| movers::wire_mover(&report.mover, report.outlook, &report.differences, report.volumes.as_deref()))
                .collect(),
            copies: contents.copies.values().map(movers::wire_seen_copy).collect(),
            entry: contents.entry.as_ref().map(|entry| v1::ClusterEntry { addresses: entry.addresses.clone() }),
            entry_support: contents.entry.as_ref().and_then(|entry| entry.support.as_ref()).map(roadstead_wire::entry::wire_support),
            static_volumes: contents.static_volumes.as_ref().map(inventory::wire_static_volumes),
            orphans: contents.orphans.clone().map(|namespaces| v1::Orphans { namespaces }),
        };
        self.sent = Some(Sent { contents, is_complete: complete_at.is_some(), notices });
        Some(report)
    }

    /// The movers whose state has changed.
    fn movers(&mut self, status: &ClusterStatus<'_>) -> BTreeMap<TenantId, MoverReport> {
        self.accepted.movers.retain(|id, _| status.movers.iter().any(|report| report.mover.id == *id));
        let news = status.movers.iter().filter(|report| self.accepted.movers.get(&report.mover.id) != Some(*report));
        news.map(|report| (report.mover.id, report.clone())).collect()
    }

    /// The copies whose progress has changed.
    fn copies(&mut self, status: &ClusterStatus<'_>) -> BTreeMap<TenantId, ObservedProgress> {
        self.accepted.copies.retain(|id, _| status.copies.iter().any(|copy| copy.id == *id));
        let news = status.copies.iter().filter(|copy| self.accepted.copies.get(&copy.id) != Some(*copy));
        news.map(|copy| (copy.id, *copy)).collect()
    }

    /// The tenants in the next report: all tenants for a complete report, otherwise as many changed tenants as fit.
    fn tenants(&mut self, status: &ClusterStatus<'_>, is_complete: bool) -> BTreeMap<TenantId, TenantReport> {
        let (mut tenants, mut bytes) = (BTreeMap::new(), 0);
        for tenant in &status.tenants {
            let id = tenant.intent.id;
            let accepted = self.accepted.tenants.get(&id);
            let mut report = TenantReport::new(tenant, status.cluster, accepted, &mut self.waits, status.time);
            if !is_complete && accepted == Some(&report) {
                let sleeps = tenant.intent.sleeps() && tenant.intent.copy.is_none() && tenant.condition == Condition::Stopped;
                self.quiet.extend((sleeps && report.trouble().is_none()).then_some(id));
                continue;
            }
            let is_full = bytes >= MAX_FULL_BYTES;
            if !is_complete && (is_full || tenants.len() >= MAX_CHANGED_TENANTS) {
                return tenants;
            }
            if is_full {
                report.shorten();
            }
            bytes += report.to_wire().encoded_len();
            tenants.insert(id, report);
        }
        let is_reported = |id: &TenantId| status.tenants.binary_search_by_key(id, |tenant| tenant.intent.id).is_ok();
        self.accepted.tenants.retain(|id, _| status.omitted.binary_search(id).is_ok() || is_reported(id));
        // A tenant has no status while a worker changes it, but the tenant may still be waiting.
        self.waits.retain(|id| status.intent.binary_search_by_key(&id, |intent| intent.id).is_ok());
        tenants
    }
}

impl Contents {
    fn is_empty(&self) -> bool {
        let Self { tenants, capacity, growth, info, details, mover_support, movers, copies, entry, static_volumes, orphans } = self;
        let has_facts =
            entry.is_some() || capacity.is_some() || growth.is_some() || info.is_some() || details.is_some() || mover_support.is_some();
        tenants.is_empty() && movers.is_empty() && copies.is_empty() && static_volumes.is_none() && orphans.is_none() && !has_facts
    }
}

/// Returns the current value if it is known and differs from the accepted value.
fn changed<T: Clone + PartialEq>(accepted: Option<&T>, present: Option<&T>) -> Option<T> {
    present.filter(|present| accepted != Some(*present)).cloned()
}

#[cfg(test)]
mod tests;
