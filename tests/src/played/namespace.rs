//! The objects of one tenant in a played cluster.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use roadstead_agent::interpreter::DesiredTenant;
use roadstead_core::model::{Epoch, Name, VolumeUid};
use roadstead_core::reconcile::{Action, ClassMark, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen, recorded_by_claim};
use uuid::Uuid;

#[derive(Debug, Default)]
pub(super) struct Namespace {
    pub(super) epoch: Epoch,
    /// The [`rendering`] with which each part was put.
    parts: BTreeMap<Part, Option<u64>>,
    volumes: BTreeMap<Name, VolumeSeen>,
    /// All data of the tenant: how often it has written. A tenant writes once in each run, just before it stops.
    pub(super) writes: u64,
    pub(super) is_receiving: bool,
    pub(super) handed_over: Option<Epoch>,
    class_mark: Option<ClassMark>,
    /// Whether the placement service wanted the tenant to run here at the last action.
    should_run: bool,
    /// Whether a request has arrived that the agent does not know of yet.
    pub(super) is_used: bool,
}

/// A hash of the tenant's rendered objects.
fn rendering(tenant: &DesiredTenant) -> Option<u64> {
    tenant.rendered.as_ref().ok().map(|rendered| BuildHasherDefault::<DefaultHasher>::default().hash_one(&rendered.digest))
}

impl Namespace {
    pub(super) fn runs(&self) -> bool {
        self.parts.contains_key(&Part::Workloads)
    }

    pub(super) fn sleeps(&self) -> bool {
        self.should_run && !self.runs()
    }

    /// Whether this is the tenant's own data, and no copy from or for another cluster.
    pub(super) fn is_home(&self) -> bool {
        !self.is_receiving && self.handed_over != Some(self.epoch)
    }

    /// Compares the objects with those of `tenant`, which is `None` for an orphan.
    pub(super) fn observe(&self, tenant: Option<&DesiredTenant>) -> TenantSeen {
        let rendering = tenant.and_then(rendering);
        let part = |(part, put): (&Part, &Option<u64>)| (*part, if *put == rendering { PartSeen::Ready } else { PartSeen::Differs });
        TenantSeen {
            namespace: NamespaceSeen::Ours(self.epoch),
            parts: self.parts.iter().map(part).collect(),
            volumes: self.volumes.clone(),
            stopped: !self.runs(),
            may_sleep: self.should_run,
            receiving: self.is_receiving,
            handed_over: self.handed_over,
            class_mark: self.class_mark.clone(),
            rendering,
            ..TenantSeen::default()
        }
    }

    /// Carries out an action. The cluster removes the namespace after [`Action::Delete`].
    pub(super) fn carry_out(&mut self, tenant: &DesiredTenant, action: &Action) {
        let intent = &tenant.intent;
        let size_of = |name: &Name| intent.volumes.iter().find(|volume| volume.name == *name).map_or(0, |volume| volume.size.0);
        self.should_run = intent.should_run();
        match action {
            Action::Claim => {
                self.epoch = intent.epoch;
                (self.is_receiving, self.handed_over) = recorded_by_claim(intent, (self.is_receiving, self.handed_over));
                self.class_mark = ClassMark::after_claim(intent, self.class_mark.as_ref());
            }
            Action::Put(part) => drop(self.parts.insert(*part, rendering(tenant))),
            Action::MakeVolume(name) => {
                let volume = VolumeSeen::Present { bytes: size_of(name), uid: VolumeUid(Uuid::new_v4().as_u128()) };
                self.volumes.entry(name.clone()).or_insert(volume);
            }
            Action::GrowVolume(name) => {
                if let Some(VolumeSeen::Present { bytes, .. }) = self.volumes.get_mut(name) {
                    *bytes = size_of(name);
                }
            }
            Action::Unroute => drop(self.parts.remove(&Part::Routes)),
            Action::Stop => self.writes += u64::from(self.parts.remove(&Part::Workloads).is_some()),
            // Played clusters have no gates that forward, no shared disks and no commands.
            Action::Delete | Action::DeleteVolumes | Action::SettleDisks | Action::Personalise => {}
        }
    }
}
