//! Measures how much room sleeping tenants need, with a made-up load: equal tenants that wake independently, with one peak a day.
//!
//! The load runs twice. With the share 100, the service observes it and recommends a share. A new fleet then gets that share, and a further
//! cluster whenever the service refuses a tenant. Clusters are packed and no tenant moves, which is the worst case for wakes.

use std::collections::BTreeMap;
use std::f64::consts::PI;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use roadstead_core::model::sleep::{Activity, FULL_SHARE, SeenSleep, SleepCommand};
use roadstead_core::model::{
    Ask, Binding, Bytes, Capacity, ClassVersion, ClusterId, ClusterSpec, DEFAULT_HIGH_WATER, DEFAULT_SHARD_CAP, DEFAULT_TENANT_CAP,
    Millicores, Millis, Name, PoolKind, PoolPolicy, PoolSpec, RESOURCE_COUNT, Rejection, Requests, Resources, Revision, TenantId,
    Timestamp,
};
use roadstead_core::rules::sleep::share_advice;

use crate::run::{name, spec};
use crate::{Error, Service};

/// What each tenant requests.
const TENANT: Resources = Resources { cpu: Millicores(500), memory: Bytes(1 << 30), pods: 2, storage: Bytes(0), attachments: 0 };
/// How many tenants can be awake in a cluster: it has 64 CPUs and 128 GiB.
const CLUSTER_ROOM: u32 = 128;
/// The mean time for which a tenant stays awake, including its idle time.
const AWAKE_MINUTES: f64 = 30.0;
const DAY_MINUTES: usize = 24 * 60;
/// The service recommends a share after this number of days.
const OBSERVED_DAYS: usize = 2;
const MEASURED_DAYS: usize = 3;
/// More tenants would take minutes.
const MAX_TENANTS: u32 = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    pub tenants: u32,
    /// How many of the tenants are awake on average, and at the daily peak.
    pub average_percent: u32,
    pub peak_percent: u32,
    pub seed: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self { tenants: 10_000, average_percent: 5, peak_percent: 12, seed: 1 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Density {
    pub tenants: u32,
    /// The peak that the service has observed, in thousandths.
    pub peak_permille: u32,
    /// The share that the service has recommended, in percent.
    pub share: u32,
    /// The requests of all tenants.
    pub full: Resources,
    /// The room of the clusters that the tenants need with the share.
    pub needed: Resources,
    pub clusters: u32,
    /// The wakes of three days.
    pub wakes: u64,
    /// The wakes for which the awake tenants of the cluster had left no room.
    pub wakes_without_room: u64,
}

/// Runs a load through the real decisions.
///
/// # Errors
/// A message for people if the load is invalid.
pub fn run(load: &Load) -> Result<Density, String> {
    if !(1..=MAX_TENANTS).contains(&load.tenants) || !(1..=load.peak_percent).contains(&load.average_percent) || load.peak_percent > 90 {
        return Err(format!("use 1 to {MAX_TENANTS} tenants, a peak of at most 90 %, and an average from 1 % to the peak"));
    }
    measure(load).map_err(|error| error.to_string())
}

fn measure(load: &Load) -> Result<Density, Error> {
    let (curve, mut rng) = (daily_curve(load), Xoshiro256PlusPlus::seed_from_u64(load.seed));
    let mut observed = Fleet::new(load.tenants, FULL_SHARE, curve[0], &mut rng)?;
    observed.live(OBSERVED_DAYS, &curve, &mut rng)?;
    let advice = share_advice(observed.service.state(), &fixed_name("home")).and_then(|it| Some((it.peak_permille, it.share?)));
    let (peak_permille, share) = advice.ok_or_else(|| Error::Broken("the service recommends no share".to_owned()))?;
    let mut dense = Fleet::new(load.tenants, share, curve[0], &mut rng)?;
    let (wakes, wakes_without_room) = dense.live(MEASURED_DAYS, &curve, &mut rng)?;
    let (tenants, clusters) = (load.tenants, dense.awake.len() as u32);
    let (full, needed) = (requests_of(tenants), requests_of(clusters * CLUSTER_ROOM));
    Ok(Density { tenants, peak_permille, share, full, needed, clusters, wakes, wakes_without_room })
}

/// The awake part of the tenants in each minute of a day: a power of a sine, whose exponent gives the curve its average.
fn daily_curve(load: &Load) -> Vec<f64> {
    let [average, peak] = [load.average_percent, load.peak_percent].map(|percent| f64::from(percent) / 100.0);
    let curve =
        |exponent| (0..DAY_MINUTES).map(move |minute| peak * (PI * (minute as f64 + 0.5) / DAY_MINUTES as f64).sin().powf(exponent));
    let (mut low, mut high) = (0.0, 10_000.0);
    while high - low > 0.001 {
        let middle = f64::midpoint(low, high);
        if curve(middle).sum::<f64>() > average * DAY_MINUTES as f64 { low = middle } else { high = middle }
    }
    curve(low).collect()
}

struct Sleeper {
    id: TenantId,
    place: Binding,
    is_awake: bool,
}

impl Sleeper {
    fn seen(&self) -> SeenSleep {
        let activity = if self.is_awake { Activity::Awake } else { Activity::Asleep };
        SeenSleep { id: self.id, epoch: self.place.epoch, activity, answered: Revision::default() }
    }
}

struct Fleet {
    service: Service,
    tenants: Vec<Sleeper>,
    /// The number of awake tenants in each cluster, by its number.
    awake: Vec<u32>,
}

impl Fleet {
    /// Places the tenants one by one. The part `awake` of them stays awake, and the others fall asleep before the next tenant arrives.
    fn new(tenants: u32, sleep_share: u32, awake: f64, rng: &mut Xoshiro256PlusPlus) -> Result<Self, Error> {
        let mut fleet = Self { service: Service::new(Timestamp(0)), tenants: Vec::new(), awake: Vec::new() };
        let pool =
            PoolSpec { name: fixed_name("home"), kind: PoolKind::Home, order: 0, price_micros: 0, policy: PoolPolicy::Pack, sleep_share };
        fleet.service.ask(Ask::PutPool { spec: pool, expected: None })?;
        fleet.service.ask(Ask::PutClass { class: Box::new(class()) })?;
        for index in 0..tenants as usize {
            let place = Ask::PlaceTenant { spec: Box::new(spec(index, (fixed_name("app"), "1".to_owned()))), wait: false };
            match fleet.service.ask(place.clone()) {
                Err(Rejection::Unplaceable { .. }) => fleet.add_cluster().and_then(|()| fleet.service.ask(place))?,
                answer => answer?,
            }
            let placed = fleet.service.state().tenant(name(index).as_str()).and_then(|tenant| Some((tenant.id, tenant.phase.binding()?)));
            let (id, place) = placed.ok_or_else(|| Error::Broken("a placed tenant has no place".to_owned()))?;
            let sleeper = Sleeper { id, place, is_awake: rng.random_bool(awake) };
            fleet.awake[place.cluster.row()] += u32::from(sleeper.is_awake);
            fleet.report(place.cluster, vec![sleeper.seen()])?;
            fleet.tenants.push(sleeper);
        }
        Ok(fleet)
    }

    fn add_cluster(&mut self) -> Result<(), Rejection> {
        let name = cluster_name(ClusterId(self.awake.len() as u32));
        self.awake.push(0);
        self.service.ask(Ask::PutCluster { spec: Box::new(cluster(name.clone())), expected: None })?;
        self.service.report(name.as_str(), Capacity { allocatable: requests_of(CLUSTER_ROOM), ..Capacity::default() })
    }

    /// Lets days pass, minute by minute. Returns the number of wakes, and of those that found no room.
    fn live(&mut self, days: usize, curve: &[f64], rng: &mut Xoshiro256PlusPlus) -> Result<(u64, u64), Rejection> {
        let (mut wakes, mut without_room) = (0, 0);
        for minute in 0..days * DAY_MINUTES {
            let [now, next] = [minute, minute + 1].map(|minute| curve[minute % DAY_MINUTES]);
            let falls_asleep = 1.0 / AWAKE_MINUTES;
            let wakes_up = ((next - now * (1.0 - falls_asleep)) / (1.0 - now)).clamp(0.0, 1.0);
            let mut reports: BTreeMap<ClusterId, Vec<SeenSleep>> = BTreeMap::new();
            for tenant in &mut self.tenants {
                if !rng.random_bool(if tenant.is_awake { falls_asleep } else { wakes_up }) {
                    continue;
                }
                let awake = &mut self.awake[tenant.place.cluster.row()];
                tenant.is_awake = !tenant.is_awake;
                *awake = if tenant.is_awake { *awake + 1 } else { *awake - 1 };
                wakes += u64::from(tenant.is_awake);
                without_room += u64::from(tenant.is_awake && *awake > CLUSTER_ROOM);
                reports.entry(tenant.place.cluster).or_default().push(tenant.seen());
            }
            self.service.now = self.service.now.after(Millis::from_secs(60));
            reports.into_iter().try_for_each(|(cluster, seen)| self.report(cluster, seen))?;
        }
        // An entry brings the state's time up to date.
        self.service.ask(Ask::PutClass { class: Box::new(class()) })?;
        Ok((wakes, without_room))
    }

    fn report(&mut self, cluster: ClusterId, tenants: Vec<SeenSleep>) -> Result<(), Rejection> {
        let cluster = cluster_name(cluster);
        self.service.changes.clear();
        self.service.ask(Ask::Sleep(SleepCommand::Report { uid: cluster.to_string(), cluster, tenants }))
    }
}

fn requests_of(tenants: u32) -> Resources {
    Resources::from_array(TENANT.to_array().map(|amount| amount * u64::from(tenants)))
}

fn fixed_name(text: &str) -> Name {
    Name::new(text).expect("letters and digits are a name")
}

fn cluster_name(cluster: ClusterId) -> Name {
    fixed_name(&format!("c{}", cluster.0))
}

fn class() -> ClassVersion {
    ClassVersion {
        name: fixed_name("app"),
        version: "1".to_owned(),
        requests: Requests { total: TENANT, ..Requests::default() },
        volumes: Vec::new(),
        retain: Millis(0),
        values_schema: String::new(),
        template: String::new(),
        created: Revision::default(),
        backup: None,
        spares: None,
    }
}

fn cluster(name: Name) -> ClusterSpec {
    ClusterSpec {
        name,
        uid: String::new(),
        provider: "own".to_owned(),
        region: "home".to_owned(),
        zones: Vec::new(),
        residency: String::new(),
        labels: BTreeMap::new(),
        taints: Vec::new(),
        pool: fixed_name("home"),
        dedicated_to: Vec::new(),
        tenant_cap: DEFAULT_TENANT_CAP,
        high_water: DEFAULT_HIGH_WATER,
        shard_cap: DEFAULT_SHARD_CAP,
        max_shards: (DEFAULT_TENANT_CAP / DEFAULT_SHARD_CAP) as u16,
        overcommit_percent: [100; RESOURCE_COUNT],
        cordoned: false,
        draining: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recommended_share_saves_most_machines_and_nearly_every_wake_finds_room() {
        let found = run(&Load { tenants: 2000, ..Load::default() }).expect("a valid load");
        assert!((110..150).contains(&found.peak_permille) && found.needed.cpu.0 * 5 <= found.full.cpu.0, "{found:?}");
        assert!(found.wakes > 10_000 && found.wakes_without_room * 1000 < found.wakes, "{found:?}");
    }

    #[test]
    fn a_share_below_the_peak_leaves_wakes_without_room() {
        let (curve, mut rng) = (daily_curve(&Load::default()), Xoshiro256PlusPlus::seed_from_u64(1));
        assert!((curve.iter().sum::<f64>() / DAY_MINUTES as f64 - 0.05).abs() < 0.0001);
        let busy: Vec<f64> = curve.iter().map(|awake| awake * 3.0).collect();
        let (wakes, without_room) = Fleet::new(500, 20, 0.0, &mut rng).expect("placed").live(1, &busy, &mut rng).expect("reported");
        assert!(without_room * 10 > wakes, "{without_room} of {wakes}");
    }
}
