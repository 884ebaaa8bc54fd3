//! Builds the state of a fleet from a plain description. The solver gets the same description.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use roadstead_core::apply::apply;
use roadstead_core::model::migration::{CopyReport, MoverSupport};
use roadstead_core::model::{
    Batch, Bytes, Capacity, ClassVersion, ClusterId, ClusterSpec, Command, Constraints, DEFAULT_SHARD_CAP, Desired, EgressPrice, Envelope,
    FIRST_LEVEL, Millis, Name, Outcome, Owner, PoolKind, PoolPolicy, PoolSpec, Report, Requests, Resources, Revision, SUPPORTED_LEVEL,
    ShardId, TenantSpec, Timestamp, VolumeSpec, leader_principal,
};
use roadstead_core::rules::resolve;
use roadstead_core::state::State;
use serde::Serialize;

pub(super) const GIB: u64 = 1 << 30;
/// The price of a GB that leaves its region, in millionths of the currency.
pub(super) const EGRESS_MICROS: u64 = 20_000;
/// Millicores, MiB of memory and pods of each class.
pub(super) const CLASSES: [[u64; 3]; 8] =
    [[500, 1024, 2], [250, 3072, 3], [2000, 1536, 4], [100, 256, 1], [1000, 4096, 5], [750, 512, 2], [4000, 8192, 8], [300, 768, 3]];

/// Amounts of the five resources, and a number of tenants.
pub(super) type Load = [u64; 6];

/// What distinguishes one tenant from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Shape {
    pub(super) class: usize,
    pub(super) gib: u64,
    pub(super) is_hibernated: bool,
    /// Whether the tenant must stay in its region.
    pub(super) is_regional: bool,
}

impl Shape {
    pub(super) fn load(self) -> Load {
        let [cpu, mib, pods] = CLASSES[self.class];
        [cpu, mib << 20, pods, self.gib * GIB, 1, 1]
    }
}

/// The sum of the loads of some tenants.
pub(super) fn load_of(tenants: &[Shape]) -> Load {
    std::array::from_fn(|dimension| tenants.iter().map(|tenant| tenant.load()[dimension]).sum())
}

/// A cluster and its tenants.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Site {
    pub(super) limits: Load,
    pub(super) high_water: u64,
    pub(super) region: usize,
    /// The price of a tenant-hour in the cluster's pool, in millionths of the currency.
    pub(super) price_micros: u64,
    #[serde(skip)]
    pub(super) tenants: Vec<Shape>,
}

/// A fleet. The cluster `cN` is `sites[N]`, and its tenant `tN-M` is `sites[N].tenants[M]`.
pub(super) struct Fleet {
    pub(super) sites: Vec<Site>,
    pub(super) state: State,
}

impl Fleet {
    pub(super) fn new(sites: Vec<Site>) -> Result<Self> {
        let mut state = State::default();
        run(&mut state, vec![Command::RaiseLevel { level: SUPPORTED_LEVEL }])?;
        run(&mut state, (0..CLASSES.len()).map(put_class).collect::<Result<_>>()?)?;
        for (number, site) in sites.iter().enumerate() {
            let commands = declare(&state, number, site)?;
            run(&mut state, commands)?;
            let cluster = state.cluster(&format!("c{number}")).context("the cluster was not declared")?.id;
            let adopt = |(position, shape): (usize, &Shape)| {
                let mut spec = Box::new(tenant(format!("t{number}-{position}"), *shape, site.region)?);
                resolve(&state, &mut spec)?;
                Ok(Command::AdoptTenant { spec, cluster, shard: ShardId((position / DEFAULT_SHARD_CAP as usize) as u16) })
            };
            let commands = site.tenants.iter().enumerate().map(adopt).collect::<Result<_>>()?;
            run(&mut state, commands)?;
        }
        Ok(Self { sites, state })
    }

    /// The position of a cluster in `sites`.
    pub(super) fn position(&self, cluster: ClusterId) -> Option<usize> {
        self.state.cluster_by_id(cluster)?.spec.name.as_str().strip_prefix('c')?.parse().ok()
    }

    /// The position of a tenant's cluster, and the tenant's shape.
    pub(super) fn find(&self, tenant: &Name) -> Option<(usize, Shape)> {
        let (site, position) = tenant.as_str().strip_prefix('t')?.split_once('-')?;
        let (site, position): (usize, usize) = (site.parse().ok()?, position.parse().ok()?);
        Some((site, *self.sites.get(site)?.tenants.get(position)?))
    }
}

/// Applies commands as one log entry.
fn run(state: &mut State, commands: Vec<Command>) -> Result<()> {
    let commands = commands.into_iter().map(|command| Envelope { principal: leader_principal(), retry: None, command }).collect();
    let (batch, index) = (Batch { level: state.level().max(FIRST_LEVEL), time: Timestamp(1), commands }, state.revision().index + 1);
    for outcome in apply(state, index, &batch).outcomes {
        if let Outcome::Rejected(rejection) = outcome {
            bail!("the fleet cannot be built: {rejection}");
        }
    }
    Ok(())
}

fn put_class(class: usize) -> Result<Command> {
    let [cpu, mib, pods] = CLASSES[class];
    let class = ClassVersion {
        name: Name::new(&format!("class-{class}"))?,
        version: "1".to_owned(),
        requests: Requests { total: Resources::from_array([cpu, mib << 20, pods, 0, 0]), ..Requests::default() },
        volumes: vec![VolumeSpec { name: Name::new("data")?, size: Bytes(GIB), storage: "fast".to_owned(), grow: true }],
        retain: Millis(0),
        values_schema: String::new(),
        backup: None,
        spares: None,
        template: String::new(),
        created: Revision::default(),
    };
    Ok(Command::PutClass { class: Box::new(class) })
}

/// The commands that declare a cluster and its pool, and the reports of its agent.
fn declare(state: &State, number: usize, site: &Site) -> Result<Vec<Command>> {
    let (name, pool, uid) = (Name::new(&format!("c{number}"))?, Name::new(&format!("at-{}", site.price_micros))?, format!("uid-{number}"));
    let [cpu, memory, pods, storage, attachments, tenant_cap] = site.limits;
    let mut commands = Vec::new();
    if state.pool(pool.as_str()).is_none() {
        let spec = PoolSpec {
            name: pool.clone(),
            kind: PoolKind::Home,
            order: 0,
            price_micros: site.price_micros,
            policy: PoolPolicy::Spread,
            sleep_share: 100,
        };
        commands.push(Command::PutPricedPool { spec, egress: EgressPrice(EGRESS_MICROS), expected: None });
    }
    let spec = ClusterSpec {
        name: name.clone(),
        uid: uid.clone(),
        provider: "own".to_owned(),
        region: format!("r{}", site.region),
        zones: Vec::new(),
        residency: String::new(),
        labels: BTreeMap::new(),
        taints: Vec::new(),
        pool,
        dedicated_to: Vec::new(),
        tenant_cap: tenant_cap.try_into()?,
        high_water: site.high_water.try_into()?,
        shard_cap: DEFAULT_SHARD_CAP,
        max_shards: tenant_cap.div_ceil(DEFAULT_SHARD_CAP.into()).try_into()?,
        overcommit_percent: [100; 5],
        cordoned: false,
        draining: false,
    };
    let capacity = Some(Capacity { allocatable: Resources::from_array([cpu, memory, pods, storage, attachments]), ..Capacity::default() });
    let report = Report { cluster: name.clone(), uid: uid.clone(), capacity, tenants: Vec::new(), by_agent: true, complete: None };
    let copies = CopyReport { cluster: name, uid, support: Some(MoverSupport::default()), movers: Vec::new() };
    commands.push(Command::PutCluster { spec: Box::new(spec), expected: None });
    commands.extend([Command::Report(Box::new(report)), Command::ReportCopies(Box::new(copies))]);
    Ok(commands)
}

fn tenant(name: String, shape: Shape, region: usize) -> Result<TenantSpec> {
    let regions = shape.is_regional.then(|| format!("r{region}")).into_iter().collect();
    Ok(TenantSpec {
        owner: Owner::new(&format!("owner-{}", name.rsplit('-').next().unwrap_or_default()))?,
        name: Name::new(&name)?,
        class: Name::new(&format!("class-{}", shape.class))?,
        version: "1".to_owned(),
        values: "{}".to_owned(),
        hostnames: Vec::new(),
        volumes: vec![(Name::new("data")?, Bytes(shape.gib * GIB))],
        desired: if shape.is_hibernated { Desired::Hibernated } else { Desired::Running },
        priority: 0,
        deletion_protection: false,
        deny_egress: false,
        adoption: None,
        backup: None,
        sleep_after: None,
        labels: Default::default(),
        spare: None,
        deadline: None,
        constraints: Arc::new(Constraints { regions, ..Constraints::default() }),
        requests: Requests::default(),
    })
}
