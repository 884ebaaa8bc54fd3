//! The simulated fleet: one pool, two classes, and clusters so small that they fill up.

use std::collections::BTreeMap;

use roadstead_core::model::backup::{BackupCommand, BackupPolicy, Keep, StoreSpec};
use roadstead_core::model::secret::PublicKey;
use roadstead_core::model::shared_storage::StorageAsk;
use roadstead_core::model::sleep::FULL_SHARE;
use roadstead_core::model::spare::{Per, Spares};
use roadstead_core::model::{
    Ask, Bytes, ClassVersion, ClusterSpec, Millicores, Millis, Name, PodSize, PolicySpec, PoolKind, PoolPolicy, PoolSpec, Requests,
    Resources, Revision, Shape, TenantSpec, VolumeSpec,
};

use crate::caller::{REGISTERS, Task, register_name, tenant, value_in};
use crate::focus::Focus;
use crate::linearizable::{Effect, Operation};
use crate::profile::Profile;
use crate::rng::Rng;
use crate::shared_disks;

/// Number of tenants of class `small` that fit into a cluster's CPU.
pub const SMALL_TENANTS: u64 = 12;

/// The versions of the class `small` in runs about roll-outs. Other runs have only the first version.
pub const VERSIONS: [&str; 3] = ["1.0.0", STRICT_VERSION, BROKEN_VERSION];
/// A version that requests more CPU, and refuses some values.
pub const STRICT_VERSION: &str = "2.0.0";
/// A version whose pods do not become ready until the faults have ended.
pub const BROKEN_VERSION: &str = "3.0.0";

/// The version of Kubernetes in clusters with even numbers, until an operator upgrades them.
pub const OLD_KUBERNETES: &str = "v1.34.4";
/// The version of Kubernetes in the other clusters.
pub const NEW_KUBERNETES: &str = "v1.35.1";

/// Converts a text to a name.
///
/// # Panics
/// If the text is no valid name.
#[must_use]
pub fn name(text: &str) -> Name {
    Name::new(text).expect("simulated names are valid")
}

#[must_use]
pub fn cluster_name(number: usize) -> Name {
    name(&format!("c{number}"))
}

/// The UID that a cluster reports.
#[must_use]
pub fn uid(number: usize) -> String {
    format!("uid-{number}")
}

/// The operator's first tasks: pool, policy, classes, clusters and registers. Also creates each register with its first value; `last_value`
/// counts written values.
#[must_use]
pub fn set_up(profile: &Profile, rng: &mut Rng, last_value: &mut u64) -> Vec<Task> {
    let mut asks = Vec::new();
    let policy = if rng.percent(50) { PoolPolicy::Spread } else { PoolPolicy::Pack };
    asks.push(put_pool(policy, FULL_SHARE));
    asks.push(Ask::PutPolicy { spec: Box::new(self::policy(profile)), expected: None });
    let backup = (profile.focus == Some(Focus::Backups)).then(|| {
        let (every, keep) = (Millis(rng.between(2_000, 10_000) * crate::backup::CALENDAR_SPEED), Keep { hourly: 2, daily: 0, weekly: 0 });
        BackupPolicy { verify: None, store: name("vault"), every, keep }
    });
    asks.extend(backup.as_ref().map(|policy| put_store(policy.store.clone())));
    for (class, cpu, volumes) in [("small", 100, &["data"][..]), ("large", 300, &["data", "logs"])] {
        // Clients and restores change the class, and with it the policy.
        let backup =
            backup.clone().map(|it| if class == "large" { BackupPolicy { keep: Keep { hourly: 1, ..it.keep }, ..it } } else { it });
        asks.push(Ask::PutClass { class: Box::new(ClassVersion { backup, ..self::class(class, cpu, volumes) }) });
    }
    for number in 0..profile.clusters {
        let spec = Box::new(cluster(number, rng.between(6, 14) as u32));
        asks.push(if number < profile.sharing_clusters {
            Ask::Storage(StorageAsk::PutCluster { spec, storage: shared_disks::storage(), expected: None })
        } else {
            Ask::PutCluster { spec, expected: None }
        });
    }
    for number in 0..REGISTERS {
        *last_value += 1;
        asks.push(Ask::PlaceTenant { spec: Box::new(tenant(&register_name(number), number, "small", *last_value)), wait: true });
    }
    asks.into_iter().map(Task::Request).collect()
}

/// The request that declares the pool `home`.
#[must_use]
pub fn put_pool(policy: PoolPolicy, sleep_share: u32) -> Ask {
    Ask::PutPool {
        spec: PoolSpec { name: name("home"), kind: PoolKind::Home, order: 0, price_micros: 0, policy, sleep_share },
        expected: None,
    }
}

/// Gives the pool of a set-up a share, and the class `small` spares.
pub fn add_sleep(tasks: &mut [Task], rng: &mut Rng) {
    let spares = Spares { count: rng.between(1, 3) as u32, per: if rng.percent(50) { Per::Pool } else { Per::Region } };
    for task in tasks {
        match task {
            Task::Request(Ask::PutPool { spec, .. } | Ask::PutPricedPool { spec, .. }) => spec.sleep_share = rng.between(20, 70) as u32,
            Task::Request(Ask::PutClass { class }) if class.name.as_str() == "small" => class.spares = Some(spares),
            _ => {}
        }
    }
}

fn put_store(name: Name) -> Ask {
    let (location, recovery_key) = ("/backups".to_owned(), PublicKey([1; 32]));
    let spec = StoreSpec { shape: Shape::V1, name, location, credentials: None, residency: String::new(), recovery_key };
    Ask::Backup(Box::new(BackupCommand::PutStore { spec, expected: None }))
}

/// The policy of a run.
#[must_use]
pub fn policy(profile: &Profile) -> PolicySpec {
    PolicySpec { silent_after: Millis(profile.silent_after_ms), max_pending: 40, pending_tries_per_batch: 8, ..PolicySpec::default() }
}

/// The requests that add the later [`VERSIONS`] of the class `small`.
#[must_use]
pub fn later_versions() -> Vec<Ask> {
    let version = |(version, cpu): (&str, u64)| ClassVersion { version: version.to_owned(), ..class("small", cpu, &["data"]) };
    [(STRICT_VERSION, 160), (BROKEN_VERSION, 100)].map(|later| Ask::PutClass { class: Box::new(version(later)) }).into()
}

/// Stands in for the check of values against a schema: [`STRICT_VERSION`] refuses every seventh value.
#[must_use]
pub fn refusal_of_values(spec: &TenantSpec) -> Option<String> {
    let is_refused = spec.version == STRICT_VERSION && value_in(&spec.values)?.is_multiple_of(7);
    is_refused.then(|| "the value is a multiple of 7".to_owned())
}

/// The first write to a register, which the set-up makes before any client begins.
#[must_use]
pub fn first_write(number: u64) -> Operation {
    Operation { called: 0, answered: Some(1), effect: Effect::Write(number + 1) }
}

/// The capacity of a cluster with this much CPU in millicores; all other resources are plentiful.
#[must_use]
pub fn allocatable(cpu: u64) -> Resources {
    Resources { cpu: Millicores(cpu), memory: Bytes(1 << 40), pods: 1000, storage: Bytes(1 << 45), attachments: 1000 }
}

fn volume(volume: &str) -> VolumeSpec {
    VolumeSpec { name: name(volume), size: Bytes(1 << 30), storage: "fast".to_owned(), grow: true }
}

/// A class whose tenants request this much CPU in millicores, and these volumes.
fn class(class: &str, cpu: u64, volumes: &[&str]) -> ClassVersion {
    let total = Resources { cpu: Millicores(cpu), memory: Bytes(1 << 28), pods: 3, storage: Bytes(1 << 30), attachments: 1 };
    let largest_pod = PodSize { cpu: Millicores(cpu / 2), memory: Bytes(1 << 26) };
    ClassVersion {
        name: name(class),
        version: "1.0.0".to_owned(),
        requests: Requests { total, largest_pod },
        volumes: volumes.iter().map(|volume| self::volume(volume)).collect(),
        retain: Millis::from_secs(5),
        values_schema: String::new(),
        backup: None,
        spares: None,
        template: String::new(),
        created: Revision::default(),
    }
}

/// A cluster's specification.
#[must_use]
pub fn cluster(number: usize, tenant_cap: u32) -> ClusterSpec {
    ClusterSpec {
        name: cluster_name(number),
        uid: String::new(),
        provider: "own".to_owned(),
        region: format!("region{}", number % 2),
        zones: Vec::new(),
        residency: String::new(),
        labels: BTreeMap::new(),
        taints: Vec::new(),
        pool: name("home"),
        dedicated_to: Vec::new(),
        tenant_cap,
        high_water: tenant_cap.saturating_sub(1),
        shard_cap: 4,
        max_shards: 4,
        overcommit_percent: [100; 5],
        cordoned: false,
        draining: false,
    }
}
