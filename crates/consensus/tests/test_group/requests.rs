//! Requests that tests send to a group.

use std::collections::BTreeMap;

use roadstead_core::model::{
    Ask, Bytes, Capacity, ClassVersion, ClusterSpec, Desired, Millicores, Millis, Name, Owner, PodSize, PoolKind, PoolPolicy, PoolSpec,
    Principal, Report, Request, RequestId, Requests, Resources, Retry, Revision, TenantSpec,
};
use roadstead_core::state::State;

/// Wall-clock time at which every test group is created.
pub const ORIGIN_MS: u64 = 1_700_000_000_000;

/// A request that writes a value to a register, with `id` as its request id. A register is the price of a pool.
pub fn write(register: &str, value: u64, id: u64) -> Request {
    let name = name(register);
    let spec = PoolSpec { name, kind: PoolKind::Home, order: 0, price_micros: value, policy: PoolPolicy::Spread, sleep_share: 100 };
    let id = RequestId(u128::from(ORIGIN_MS) << 80 | u128::from(id));
    let retry = Some(Retry { id, fingerprint: value });
    Request { principal: Principal::new("admin:test").unwrap(), retry, ask: Ask::PutPool { spec, expected: None } }
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn ask(ask: Ask) -> Request {
    Request { principal: Principal::new("admin:test").unwrap(), retry: None, ask }
}

/// Requests that create a fleet of `clusters` clusters with room for `cap` tenants each.
pub fn fleet(clusters: u32, cap: u32) -> Vec<Request> {
    let pool =
        PoolSpec { name: name("home"), kind: PoolKind::Home, order: 0, price_micros: 0, policy: PoolPolicy::Spread, sleep_share: 100 };
    let one = Resources { cpu: Millicores(1), memory: Bytes(1), pods: 1, storage: Bytes(0), attachments: 0 };
    let class = ClassVersion {
        name: name("shop"),
        version: "1".to_owned(),
        requests: Requests { total: one, largest_pod: PodSize { cpu: Millicores(1), memory: Bytes(1) } },
        volumes: Vec::new(),
        retain: Millis(0),
        values_schema: String::new(),
        backup: None,
        spares: None,
        template: String::new(),
        created: Revision::default(),
    };
    let mut requests = vec![ask(Ask::PutPool { spec: pool, expected: None }), ask(Ask::PutClass { class: Box::new(class) })];
    for number in 0..clusters {
        let spec = cluster(number, cap);
        let allocatable =
            Resources { cpu: Millicores(1 << 30), memory: Bytes(1 << 40), pods: 1 << 20, storage: Bytes(1 << 40), attachments: 1 << 20 };
        let capacity = Some(Capacity { allocatable, used_by_others: Resources::default(), nodes: Vec::new() });
        let report = Report {
            cluster: spec.name.clone(),
            uid: format!("uid-{number}"),
            capacity,
            tenants: Vec::new(),
            by_agent: true,
            complete: None,
        };
        requests.push(ask(Ask::PutCluster { spec: Box::new(spec), expected: None }));
        requests.push(ask(Ask::Report(Box::new(report))));
    }
    requests
}

pub fn cluster(number: u32, cap: u32) -> ClusterSpec {
    ClusterSpec {
        name: name(&format!("c{number}")),
        uid: String::new(),
        provider: "own".to_owned(),
        region: "eu-1".to_owned(),
        zones: vec!["a".to_owned()],
        residency: "eu".to_owned(),
        labels: BTreeMap::new(),
        taints: Vec::new(),
        pool: name("home"),
        dedicated_to: Vec::new(),
        tenant_cap: cap,
        high_water: cap,
        shard_cap: cap.div_ceil(10),
        max_shards: 10,
        overcommit_percent: [100; 5],
        cordoned: false,
        draining: false,
    }
}

/// A request that places the tenant `t{number}`.
pub fn place(number: u64, wait: bool) -> Request {
    let spec = TenantSpec {
        name: name(&format!("t{number}")),
        owner: Owner::new("acme").unwrap(),
        class: name("shop"),
        version: "1".to_owned(),
        values: "{\"plan\":\"small\"}".to_owned(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        desired: Desired::Running,
        priority: 0,
        deletion_protection: false,
        deny_egress: false,
        sleep_after: None,
        labels: Default::default(),
        spare: None,
        adoption: None,
        backup: None,
        deadline: None,
        constraints: Default::default(),
        requests: Requests::default(),
    };
    let id = RequestId(u128::from(ORIGIN_MS) << 80 | 1 << 60 | u128::from(number));
    let ask = Ask::PlaceTenant { spec: Box::new(spec), wait };
    Request { principal: Principal::new("client:test").unwrap(), retry: Some(Retry { id, fingerprint: number }), ask }
}

pub fn register(state: &State, name: &str) -> Option<u64> {
    state.pool(name).map(|pool| pool.spec.price_micros)
}
