//! Three clusters that reach one storage, with models of their agents and drivers. All decisions come from the product.
//!
//! Every step does one thing, so a sequence of steps contains every point at which an agent can be killed. Each step checks that no disk is
//! deleted too early, and that no disk is used in two clusters.

use std::collections::BTreeSet;

use roadstead_core::model::intent::{ClusterIntent, TenantIntent};
use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{MoveOptions, MoverState, ObservedMover, Side, Stage};
use roadstead_core::model::shared_storage::{ObservedVolumes, StorageAsk};
use roadstead_core::model::{
    Ask, Command, Incarnation, Observation, ObservedFacts, ObservedPhase, ObservedTenant, Phase, Report, TenantId, TroubleKind, VolumeUid,
};
use roadstead_core::reconcile::*;
use roadstead_core::rules::intent::for_cluster;

use super::{disk, sharing_fleet};
use crate::common::*;

pub(super) const CLUSTERS: [&str; 3] = ["c0", "c1", "c2"];
/// More turns of all agents than any migration needs.
const MAX_TURNS: usize = 60;

/// A PersistentVolume. Its original reclaim policy is `Delete`, so it has the policy `Retain` exactly while it has marks.
#[derive(Clone, Debug)]
pub(super) struct Volume {
    pub(super) disk: u8,
    pub(super) marks: Option<Sharers>,
}

/// What exists of tenant `a` in one cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    seen: TenantSeen,
    pub(super) volume: Option<Volume>,
    /// The PersistentVolume that the claim waits for.
    awaited: Option<Volume>,
    is_gone: bool,
}

pub(super) struct World {
    pub(super) fleet: Fleet,
    pub(super) sites: [Site; 3],
    /// The disks in the storage.
    pub(super) disks: BTreeSet<u8>,
    id: TenantId,
    /// The source's last list of volumes, and whether it belongs to a final round.
    offered: Option<(TenantIntent, Volume, bool)>,
    /// The number of disks and claims that were created.
    created: u8,
    incarnation: u16,
    is_purged: bool,
}

impl World {
    /// Tenant `a` runs in `c0` with disk 0.
    pub(super) fn new() -> Self {
        let mut fleet = sharing_fleet(3);
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
        let (id, mut sites, disks) = (fleet.tenant("a").id, <[Site; 3]>::default(), BTreeSet::new());
        sites.iter_mut().for_each(|site| site.seen.stopped = true);
        let mut world = Self { fleet, sites, disks, id, offered: None, created: 0, incarnation: 0, is_purged: false };
        world.settle();
        world
    }

    pub(super) fn move_to(&mut self, cluster: usize) {
        self.fleet.ask(Ask::MoveTenant { name: name("a"), to: Some(name(CLUSTERS[cluster])), options: MoveOptions::default() });
    }

    pub(super) fn purge(&mut self) {
        self.is_purged = true;
        self.fleet.ask(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    }

    pub(super) fn forget(&mut self, cluster: usize) {
        self.fleet.ask(Ask::DeleteCluster { name: name(CLUSTERS[cluster]), forget: true });
        self.sites[cluster].is_gone |= self.fleet.state.cluster(CLUSTERS[cluster]).is_none();
    }

    pub(super) fn restore(&mut self, backup: &Fleet) {
        (self.fleet, self.incarnation) = (backup.clone(), self.incarnation + 1);
        self.fleet.command(Command::Incarnate { incarnation: Incarnation(self.incarnation) });
    }

    pub(super) fn stage(&self) -> Option<Stage> {
        let Phase::Moving(moving) = self.fleet.state.tenant("a")?.phase else { return None };
        Some(moving.stage)
    }

    /// The cluster in which the tenant runs, and its disk there.
    pub(super) fn running(&self) -> Option<(usize, u8)> {
        self.users().next()
    }

    fn users(&self) -> impl Iterator<Item = (usize, u8)> {
        let running = self.sites.iter().enumerate().filter(|(_, site)| !site.is_gone && !site.seen.stopped);
        running.filter_map(|(cluster, site)| Some((cluster, site.volume.as_ref()?.disk)))
    }

    /// Lets everybody work until the migration is in this stage.
    pub(super) fn run_until(&mut self, stage: Stage) {
        for _ in 0..MAX_TURNS {
            if self.stage() == Some(stage) {
                return;
            }
            self.turn();
        }
        panic!("{stage:?} is never reached: {:?}", self.stage());
    }

    pub(super) fn settle(&mut self) {
        (0..MAX_TURNS).for_each(|_| self.turn());
        self.fleet.check();
    }

    pub(super) fn turn(&mut self) {
        for cluster in 0..CLUSTERS.len() {
            self.run_agent(cluster);
            self.run_mover(cluster);
        }
        self.fleet.advance();
    }

    fn intent(&self, cluster: usize) -> Option<ClusterIntent> {
        let declared = self.fleet.state.cluster(CLUSTERS[cluster]).filter(|_| !self.sites[cluster].is_gone)?;
        Some(for_cluster(&self.fleet.state, declared.id))
    }

    fn disk_seen(&self, cluster: usize) -> Option<DiskSeen> {
        let Site { seen, volume, .. } = &self.sites[cluster];
        let marks = volume.as_ref()?.marks.clone();
        let (is_retained, is_in_use) = (marks.is_some(), !seen.volumes.is_empty());
        Some(DiskSeen { volume: "data".to_owned(), sharers: marks.unwrap_or_default(), is_retained, is_in_use, is_deleting: false })
    }

    /// The agent carries out one action. If there is none, it reports.
    pub(super) fn run_agent(&mut self, cluster: usize) {
        let Some(intent) = self.intent(cluster) else { return };
        let is_reattached = intent.tenants.iter().any(|wanted| wanted.reattaches("data"));
        let shared = self.disk_seen(cluster).filter(|disk| disk.is_retained || (is_reattached && disk.is_in_use)).into_iter().collect();
        let site = &self.sites[cluster];
        let seen = TenantSeen { disks: DisksSeen { shared, has_waiting_claim: site.awaited.is_some() }, ..site.seen.clone() };
        let all = ClusterSeen { tenants: [(self.id, seen.clone())].into(), ..ClusterSeen::default() };
        let step = reconcile(&intent, &all, &Limits::default(), &mut Memory::default(), self.fleet.time).steps.pop();
        match (intent.tenants.first(), step) {
            (Some(wanted), Some((_, step))) => match step.actions.first() {
                // A target's claim comes from the mover.
                Some(Action::MakeVolume(_)) if wanted.role.is_receiver() => self.report(cluster, Some((wanted, &step.condition)), &seen),
                Some(action) => self.act(cluster, wanted, action),
                None => self.report(cluster, Some((wanted, &step.condition)), &seen),
            },
            _ => self.report(cluster, None, &seen),
        }
        let used: Vec<u8> = self.users().map(|(_, disk)| disk).collect();
        assert!(used.len() < 2 || used[0] != used[1], "a disk is used in two clusters: {:#?}", self.sites);
    }

    fn act(&mut self, cluster: usize, wanted: &TenantIntent, action: &Action) {
        let seen = &mut self.sites[cluster].seen;
        match action {
            Action::Claim => {
                seen.namespace = NamespaceSeen::Ours(wanted.epoch);
                (seen.receiving, seen.handed_over) = recorded_by_claim(wanted, (seen.receiving, seen.handed_over));
            }
            Action::Put(part) => {
                seen.stopped &= *part != Part::Workloads;
                seen.parts.insert(*part, PartSeen::Ready);
            }
            Action::MakeVolume(_) => {
                self.sites[cluster].volume = Some(Volume { disk: self.created, marks: None });
                self.disks.insert(self.created);
                self.create_claim(cluster);
            }
            Action::GrowVolume(_) => panic!("no volume is too small"),
            Action::DeleteVolumes | Action::Personalise => panic!("no gate and no command exists"),
            Action::Unroute => drop(seen.parts.remove(&Part::Routes)),
            Action::Stop => {
                seen.parts.remove(&Part::Workloads);
                seen.stopped = true;
            }
            Action::SettleDisks => {
                self.settle_disk(cluster, wanted);
                let site = &mut self.sites[cluster];
                if let Some(volume) = site.awaited.take_if(|_| may_bind_disks(wanted)) {
                    site.volume = Some(volume);
                }
            }
            Action::Delete => {
                self.settle_disk(cluster, wanted);
                (self.sites[cluster].seen, self.sites[cluster].awaited) = (TenantSeen { stopped: true, ..TenantSeen::default() }, None);
            }
        }
        self.run_driver(cluster);
    }

    fn create_claim(&mut self, cluster: usize) {
        self.created += 1;
        self.sites[cluster].seen.volumes.insert(name("data"), VolumeSeen::Present { bytes: 10, uid: VolumeUid(self.created.into()) });
    }

    fn settle_disk(&mut self, cluster: usize, wanted: &TenantIntent) {
        let Some(disk) = self.disk_seen(cluster).filter(|disk| disk.is_retained || wanted.reattaches("data")) else { return };
        let site = &mut self.sites[cluster];
        match disk_step(wanted, &disk, site.seen.namespace != NamespaceSeen::None) {
            DiskStep::Keep => {}
            DiskStep::Retain(sharers) => site.volume.iter_mut().for_each(|volume| volume.marks = Some(sharers.clone())),
            DiskStep::Reclaim => site.volume.iter_mut().for_each(|volume| volume.marks = None),
            DiskStep::Remove => site.volume = None,
        }
    }

    /// Deletes the disk of a PersistentVolume that has the policy `Delete` and no claim.
    fn run_driver(&mut self, cluster: usize) {
        let site = &mut self.sites[cluster];
        let Some(Volume { disk, .. }) = site.volume.take_if(|volume| volume.marks.is_none() && site.seen.volumes.is_empty()) else {
            return;
        };
        let names_it = |site: &Site| !site.is_gone && site.volume.as_ref().is_some_and(|volume| volume.disk == disk);
        assert!(!self.sites.iter().any(names_it), "a disk is deleted that another cluster names: {:#?}", self.sites);
        assert!(self.is_purged || disk != 0, "the disk of a tenant is deleted: {:#?}", self.sites);
        self.disks.remove(&disk);
    }

    fn report(&mut self, cluster: usize, decided: Option<(&TenantIntent, &Condition)>, seen: &TenantSeen) {
        let presence = if seen.stopped { stopped_phase(seen) } else { ObservedPhase::Running };
        let phase = match (decided, &seen.namespace) {
            (_, NamespaceSeen::Ours(epoch)) if decided.is_none_or(|(wanted, _)| *epoch > wanted.epoch) => Some((*epoch, presence)),
            (Some((wanted, condition)), _) => observed_phase(wanted, seen, condition).map(|phase| (wanted.epoch, phase)),
            (None, _) => None,
        };
        let phases = phase.map(|(epoch, phase)| ObservedTenant { id: self.id, epoch, phase }).into_iter().collect();
        let facts = decided.map(|(wanted, condition)| {
            let volumes = match seen.volumes.get(&name("data")) {
                Some(VolumeSeen::Present { uid, .. }) => vec![(name("data"), *uid)],
                _ => Vec::new(),
            };
            let trouble = matches!(condition, Condition::VolumeLost(_)).then(|| (TroubleKind::VolumeLost, "lost".to_owned()));
            ObservedFacts { id: self.id, epoch: phase.map_or(wanted.epoch, |(epoch, _)| epoch), volumes, trouble }
        });
        let report = Report { complete: Some(self.fleet.state.incarnation()), ..report(CLUSTERS[cluster], None, phases) };
        self.fleet.must(Ask::Observe(Box::new(Observation { report, tenants: facts.into_iter().collect(), info: None })));
    }

    /// The mover does its part of the present stage.
    pub(super) fn run_mover(&mut self, cluster: usize) {
        let Some(wanted) = self.intent(cluster).and_then(|mut intent| intent.tenants.pop()) else { return };
        let Some(copy) = wanted.copy.as_ref().filter(|_| self.sites[cluster].seen.namespace == NamespaceSeen::Ours(wanted.epoch)) else {
            return;
        };
        let is_final = match (copy.side, copy.stage) {
            (Side::Source, Stage::Reserve) => {
                let tenants = vec![ObservedVolumes { id: self.id, epoch: wanted.epoch, volumes: vec![disk("data")] }];
                let (cluster, uid) = (name(CLUSTERS[cluster]), format!("uid-{}", CLUSTERS[cluster]));
                self.fleet.must(Ask::Storage(StorageAsk::ReportVolumes { cluster, uid, tenants }));
                None
            }
            (Side::Target, Stage::Reserve) => None,
            (Side::Source, Stage::PreCopy | Stage::FinalCopy) => self.offer(cluster, &wanted, copy.stage == Stage::FinalCopy),
            (Side::Target, Stage::PreCopy | Stage::FinalCopy) => self.receive(cluster, &wanted),
            _ => return,
        };
        let round = is_final.and_then(|is_final| round(1 + u32::from(is_final), is_final, 7, 10));
        let state = MoverState { fingerprint: Some(Digest([1; 32])), round, ..MoverState::default() };
        self.fleet.must(copy_report(CLUSTERS[cluster], None, vec![ObservedMover { id: self.id, epoch: wanted.epoch, state }]));
    }

    /// Protects the disk and sends its description. Returns whether the round is final; `None` if there is no round.
    fn offer(&mut self, cluster: usize, wanted: &TenantIntent, is_final: bool) -> Option<bool> {
        let mut sharers = sharers_of(wanted, &self.disk_seen(cluster).filter(|_| wanted.reattaches("data"))?);
        let site = &mut self.sites[cluster];
        let volume = site.volume.as_mut().filter(|_| site.seen.stopped || !is_final)?;
        volume.marks = Some(sharers.clone());
        sharers.remove(wanted.reattach()?.peer.as_str());
        self.offered = Some((wanted.clone(), Volume { disk: volume.disk, marks: Some(sharers) }, is_final));
        if is_final {
            site.seen.handed_over = Some(wanted.epoch);
        }
        Some(is_final)
    }

    /// Lets the claim wait for the offered disk, and binds it in a final round.
    fn receive(&mut self, cluster: usize, wanted: &TenantIntent) -> Option<bool> {
        let migration = |intent: &TenantIntent| intent.copy.as_ref().map(|copy| copy.migration);
        let offered = self.offered.take().filter(|(source, ..)| migration(source) == migration(wanted));
        let (_, offered, is_final) = offered.filter(|_| self.sites[cluster].seen.receiving)?;
        let mut sharers = sharers_of(wanted, &DiskSeen { volume: "data".to_owned(), sharers: offered.marks?, ..DiskSeen::default() });
        let site = &mut self.sites[cluster];
        if let Some(own) = &mut site.volume {
            if own.disk != offered.disk || site.seen.volumes.is_empty() {
                return None;
            }
            for (other, known) in own.marks.take().unwrap_or_default() {
                sharers.entry(other).and_modify(|migration| *migration = known.max(*migration)).or_insert(known);
            }
            own.marks = Some(sharers);
            return Some(is_final);
        }
        let volume = Some(Volume { disk: offered.disk, marks: Some(sharers) });
        (site.volume, site.awaited) = if is_final { (volume, None) } else { (None, volume) };
        if site.seen.volumes.is_empty() {
            self.create_claim(cluster);
        }
        Some(is_final)
    }
}
