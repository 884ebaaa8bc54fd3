//! Rejections are part of the replicated state, because a retry gets the first answer again. If their texts changed, the states of replicas
//! of different versions would differ.
//!
//! `golden/rejections.log` contains rejected commands for every variant of [`Rejection`], in the format of the other golden logs.
//! `golden/rejections.txt` has one line per rejection: the index of the log entry, the digest of the state after this entry, and the
//! rejection. `UPDATE_GOLDEN=1` writes both files again. If the line of an old entry changes, the meaning of existing logs has changed.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use crate::common::*;
use roadstead_core::apply::apply;
use roadstead_core::model::join::{Digest, JoinToken, MAX_UID_BYTES, TokenExchange, TokenUser};
use roadstead_core::model::{
    Ask, Batch, Bytes, Capacity, ClassVersion, ClusterDetails, ClusterId, ClusterInfo, ClusterSpec, Command, Enforced, Envelope, Epoch,
    FeatureLevel, Growth, GrowthGroup, Incarnation, MAX_DETAIL_BYTES, MAX_DETAILS, MAX_NODE_SIZES, MAX_QUANTITY, MAX_TEMPLATE_BYTES,
    MAX_VERSION_BYTES, MAX_VOLUMES, MAX_WHY_BYTES, Millicores, Millis, NodeSize, Observation, ObservedFacts, ObservedPhase, Outcome,
    Placement, PodSize, PolicySpec, PoolSpec, Quota, Rejection, Requests, Resources, Retry, Revision, ShardId, TenantId, TenantSpec,
    Timestamp, TroubleKind, VolumeSpec, VolumeUid,
};
use roadstead_core::rules::resolve;
use roadstead_core::state::State;

/// The feature level of the log.
const LEVEL: FeatureLevel = FeatureLevel(8);

const NEVER: Revision = Revision { incarnation: Incarnation(0), index: 999_999 };

/// Writes the log. Panics if a command that is passed to [`Writer::reject`] is not rejected.
struct Writer {
    fleet: Fleet,
    requests: u128,
}

impl Writer {
    fn reject(&mut self, command: Command) {
        self.requests += 1;
        let retry = retry(self.requests, self.fleet.time);
        self.reject_as(retry, command);
    }

    fn reject_as(&mut self, retry: Retry, command: Command) {
        let text = format!("{command:?}");
        let envelope = Envelope { principal: owner("client:test"), retry: Some(retry), command };
        let outcome = self.fleet.entry(vec![envelope], false).outcomes.remove(0);
        assert!(matches!(outcome, Outcome::Rejected(_)), "{text} was not rejected: {outcome:?}");
    }

    fn resolved(&self, mut spec: TenantSpec) -> Box<TenantSpec> {
        resolve(&self.fleet.state, &mut spec).expect("a valid spec");
        Box::new(spec)
    }

    fn cluster_id(&self, name: &str) -> ClusterId {
        self.fleet.state.cluster(name).expect("declared").id
    }

    /// A placement that is valid in the present state.
    fn placement(&self, cluster: &str, shard: u16) -> Placement {
        let found = self.fleet.state.cluster(cluster).expect("declared");
        let policy = self.fleet.state.policy().changed;
        Placement { cluster: found.id, shard: ShardId(shard), reason: vec![1], policy, cluster_changed: found.changed }
    }

    fn create(&self, spec: TenantSpec, placement: Result<Placement, Vec<u8>>) -> Command {
        Command::CreateTenant { spec: self.resolved(spec), placement }
    }

    fn update(&self, spec: TenantSpec) -> Command {
        Command::UpdateTenant { spec: self.resolved(spec), expected: None }
    }

    fn undelete(&mut self, tenant: &str) {
        self.reject(Command::UndeleteTenant { name: name(tenant) });
    }

    fn delete(&mut self, tenant: &str) {
        self.fleet.release(tenant);
        self.fleet.observe(tenant, ObservedPhase::Stopped);
    }
}

fn write_log() -> Vec<(u64, Batch)> {
    let mut writer = Writer { fleet: Fleet::with_clusters(2, 4, 1000), requests: 0 };
    writer.fleet.command(Command::RaiseLevel { level: LEVEL });
    let volume = |text: &str, grow| VolumeSpec { name: name(text), size: Bytes(10), storage: "fast".to_owned(), grow };
    let volumes = vec![volume("data", true), volume("fixed", false)];
    writer.fleet.must(Ask::PutClass { class: Box::new(ClassVersion { volumes, ..class("volumes", 100) }) });
    writer.fleet.must(Ask::PutClass { class: Box::new(class("large", 5000)) });
    reject_tenant_commands(&mut writer);
    reject_beyond_quota(&mut writer);
    reject_cluster_commands(&mut writer);
    reject_fleet_commands(&mut writer);
    reject_reports(&mut writer);
    reject_tokens(&mut writer);
    reject_request_ids(&mut writer);
    reject_after_restore(&mut writer);
    writer.fleet.log
}

fn reject_tenant_commands(writer: &mut Writer) {
    let adopt = |spec: Box<TenantSpec>, cluster, shard| Command::AdoptTenant { spec, cluster, shard: ShardId(shard) };
    writer.fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: Some(ShardId(0)) });
    let a = writer.fleet.tenant("a");
    let placement = writer.placement("c0", 1);
    let (c0, unknown) = (writer.cluster_id("c0"), TenantId(999));

    writer.reject(writer.create(spec("a"), Ok(placement.clone())));
    let class_gone = TenantSpec { version: "none".to_owned(), ..spec("b") };
    writer.reject(Command::CreateTenant { spec: Box::new(class_gone.clone()), placement: Ok(placement.clone()) });
    writer.reject(writer.create(spec("b"), Ok(Placement { policy: NEVER, ..placement.clone() })));
    writer.reject(writer.create(spec("b"), Ok(Placement { cluster: ClusterId(99), ..placement.clone() })));
    writer.reject(Command::BindTenant { id: unknown, placement: placement.clone() });
    writer.reject(Command::BindTenant { id: a.id, placement });
    writer.reject(Command::UpdatePendingReason { id: unknown, reason: vec![1] });

    writer.reject(writer.update(spec("unknown")));
    writer.reject(Command::UpdateTenant { spec: writer.resolved(spec("a")), expected: Some(NEVER) });
    writer.reject(writer.update(TenantSpec { owner: owner("other"), ..spec("a") }));
    writer.reject(Command::UpdateTenant { spec: Box::new(TenantSpec { name: name("a"), ..class_gone }), expected: None });
    writer.reject(writer.update(TenantSpec { version: "large".to_owned(), ..spec("a") }));
    let sized = |data, fixed| TenantSpec {
        version: "volumes".to_owned(),
        volumes: vec![(name("data"), Bytes(data)), (name("fixed"), Bytes(fixed))],
        ..spec("a")
    };
    writer.fleet.must(Ask::UpdateTenant { spec: Box::new(sized(20, 10)), expected: None });
    writer.reject(writer.update(sized(19, 10)));
    writer.reject(writer.update(sized(20, 11)));

    writer.reject(Command::ReleaseTenant { name: name("unknown"), purge: false, expected: None });
    writer.reject(Command::ReleaseTenant { name: name("a"), purge: false, expected: Some(NEVER) });
    writer.fleet.must(Ask::UpdateTenant { spec: Box::new(TenantSpec { deletion_protection: true, ..sized(20, 10) }), expected: None });
    writer.reject(Command::ReleaseTenant { name: name("a"), purge: false, expected: None });
    writer.fleet.must(Ask::UpdateTenant { spec: Box::new(sized(20, 10)), expected: None });

    writer.undelete("unknown");
    writer.delete("a");
    writer.reject(writer.update(sized(30, 10)));
    reject_undelete_without_room(writer);
    writer.fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    writer.undelete("a");

    writer.reject(adopt(writer.resolved(spec("a")), c0, 0));
    writer.reject(adopt(writer.resolved(spec("c")), ClusterId(99), 0));
    writer.reject(adopt(writer.resolved(spec("c")), c0, 2));
}

/// Rejects the undeletion of tenant `a` for three reasons: the cluster's node is too small, the cluster has too many tenants, and too
/// little resources are free.
fn reject_undelete_without_room(writer: &mut Writer) {
    let small = PodSize { cpu: Millicores(50), memory: Bytes(50) };
    let nodes = vec![NodeSize { allocatable: small, largest_free: small, count: 1 }];
    writer.fleet.must(Ask::Report(Box::new(report("c0", Some(Capacity { nodes, ..capacity(1000) }), Vec::new()))));
    writer.undelete("a");
    writer.fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(1000)), Vec::new()))));
    for tenant in ["f0", "f1", "f2", "f3"] {
        writer.fleet.must(Ask::AdoptTenant { spec: Box::new(spec(tenant)), cluster: name("c0"), shard: None });
    }
    writer.undelete("a");
    writer.fleet.must(Ask::PutCluster {
        spec: Box::new(ClusterSpec { tenant_cap: 5, high_water: 4, max_shards: 3, ..cluster("c0", 4) }),
        expected: None,
    });
    writer.fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(450)), Vec::new()))));
    writer.undelete("a");
    writer.fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(1000)), Vec::new()))));
    for tenant in ["f0", "f1", "f2", "f3"] {
        writer.fleet.must(Ask::ReleaseTenant { name: name(tenant), purge: true, expected: None });
        writer.fleet.observe(tenant, ObservedPhase::Absent);
    }
    writer.fleet.must(Ask::PutCluster { spec: Box::new(cluster("c0", 4)), expected: None });
}

fn reject_beyond_quota(writer: &mut Writer) {
    let mut policy = writer.fleet.state.policy().spec.clone();
    policy.max_pending = 1;
    policy.quotas.insert(owner("few"), Quota { tenants: Some(1), ..Quota::default() });
    policy.quotas.insert(owner("small"), Quota { resources: [Some(150), None, None, None, None], ..Quota::default() });
    writer.fleet.must(Ask::PutPolicy { spec: Box::new(policy), expected: None });
    let of = |text: &str, tenant: &str| TenantSpec { owner: owner(text), ..spec(tenant) };
    for (owner, tenants) in [("few", ["few-1", "few-2"]), ("small", ["small-1", "small-2"])] {
        writer.fleet.must(place(of(owner, tenants[0])));
        writer.reject(writer.create(of(owner, tenants[1]), Ok(writer.placement("c1", 0))));
    }
    writer.fleet.must(place(TenantSpec { version: "large".to_owned(), ..spec("waits") }));
    writer.reject(writer.create(spec("waits-too"), Err(vec![1])));
}

fn reject_cluster_commands(writer: &mut Writer) {
    let put = |spec| Command::PutCluster { spec: Box::new(spec), expected: None };
    writer.reject(put(ClusterSpec { pool: name("none"), ..cluster("c0", 4) }));
    writer.reject(put(ClusterSpec { tenant_cap: 0, ..cluster("c0", 4) }));
    writer.reject(put(ClusterSpec { high_water: 5, ..cluster("c0", 4) }));
    writer.reject(put(ClusterSpec { max_shards: 1, ..cluster("c0", 4) }));
    writer.reject(put(ClusterSpec { overcommit_percent: [100, 0, 100, 100, 100], ..cluster("c0", 4) }));
    writer.reject(put(ClusterSpec { uid: "uid-copy".to_owned(), ..cluster("c0", 4) }));
    writer.reject(put(ClusterSpec { uid: "uid-c0".to_owned(), ..cluster("c9", 4) }));
    writer.reject(Command::PutCluster { spec: Box::new(cluster("c0", 4)), expected: Some(NEVER) });
    writer.reject(Command::CordonCluster { name: name("none"), cordoned: true });
    writer.reject(Command::DeleteCluster { name: name("none"), forget: false });
    writer.reject(Command::DeleteCluster { name: name("c1"), forget: false });
    writer.reject(Command::MarkSilent { cluster: ClusterId(99) });
    writer.reject(Command::WaiveFence { cluster: Some(name("none")) });
    writer.reject(Command::AllowRemovals { cluster: name("none"), tenants: Vec::new() });
    writer.reject(Command::AllowRemovals { cluster: name("c0"), tenants: vec![(TenantId(999), Epoch::default())] });
}

fn reject_fleet_commands(writer: &mut Writer) {
    writer.reject(Command::PutPool { spec: PoolSpec { price_micros: MAX_QUANTITY + 1, ..pool("home") }, expected: None });
    writer.reject(Command::PutPool { spec: PoolSpec { order: 7, ..pool("home") }, expected: Some(NEVER) });
    writer.reject(Command::DeletePool { name: name("none") });
    writer.reject(Command::DeletePool { name: name("home") });

    let put = |class| Command::PutClass { class: Box::new(class) };
    let volume = |text: &str, size| VolumeSpec { name: name(text), size: Bytes(size), storage: String::new(), grow: false };
    let too_much = Resources { pods: MAX_QUANTITY + 1, ..resources(1) };
    writer.reject(put(class("", 1)));
    writer.reject(put(ClassVersion { template: "x".repeat(MAX_TEMPLATE_BYTES + 1), ..class("3", 1) }));
    writer.reject(put(ClassVersion { requests: Requests { total: too_much, largest_pod: PodSize::default() }, ..class("3", 1) }));
    let largest_pod = PodSize { cpu: Millicores(2), memory: Bytes(1) };
    writer.reject(put(ClassVersion { requests: Requests { total: resources(1), largest_pod }, ..class("3", 1) }));
    writer.reject(put(ClassVersion { volumes: vec![volume("data", 1), volume("data", 1)], ..class("3", 1) }));
    writer.reject(put(ClassVersion { volumes: vec![volume("data", MAX_QUANTITY + 1)], ..class("3", 1) }));
    writer.reject(put(class("1", 101)));
    writer.reject(Command::DeleteClass { name: name("shop"), version: "none".to_owned() });
    writer.reject(Command::DeleteClass { name: name("shop"), version: "1".to_owned() });

    let policy = writer.fleet.state.policy().spec.clone();
    let put = |spec| Command::PutPolicy { spec: Box::new(spec), expected: None };
    writer.reject(put(PolicySpec { request_window: Millis(1), ..policy.clone() }));
    writer.reject(put(PolicySpec { max_requests: 1, ..policy.clone() }));
    writer.reject(put(PolicySpec { silent_after: Millis(0), ..policy.clone() }));
    writer.reject(put(PolicySpec { pending_tries_per_batch: 0, ..policy.clone() }));
    writer.reject(Command::PutPolicy { spec: Box::new(policy), expected: Some(NEVER) });
}

fn reject_reports(writer: &mut Writer) {
    let mut copy = report("c0", None, Vec::new());
    copy.uid = "uid-copy".to_owned();
    writer.reject(Command::Report(Box::new(report("none", None, Vec::new()))));
    writer.reject(Command::Report(Box::new(copy)));

    let facts = ObservedFacts { id: TenantId(0), epoch: Epoch::default(), volumes: Vec::new(), trouble: None };
    let observe = |tenants, info| Command::Observe(Box::new(Observation { report: report("c0", None, Vec::new()), tenants, info }));
    let volumes = vec![(name("data"), VolumeUid(1)); MAX_VOLUMES + 1];
    writer.reject(observe(vec![ObservedFacts { volumes, ..facts.clone() }], None));
    let trouble = Some((TroubleKind::Waits, "x".repeat(MAX_WHY_BYTES + 1)));
    writer.reject(observe(vec![ObservedFacts { trouble, ..facts }], None));
    let version = "x".repeat(MAX_VERSION_BYTES + 1);
    writer.reject(observe(Vec::new(), Some(ClusterInfo { version: version.clone(), ..ClusterInfo::default() })));
    writer.reject(observe(Vec::new(), Some(ClusterInfo { agent: version, ..ClusterInfo::default() })));

    let Ask::ReportDetails(details) = report_details("c0", Enforced::Yes, Enforced::Yes) else { panic!("a report of details") };
    let mut reject = |change: &dyn Fn(&mut ClusterDetails)| {
        let mut wrong = details.clone();
        change(&mut wrong.details);
        writer.reject(Command::ReportDetails(wrong));
    };
    let group = |name: String| GrowthGroup { name, ..GrowthGroup::default() };
    reject(&|details| details.policies.why = "x".repeat(MAX_WHY_BYTES + 1));
    reject(&|details| details.growth = Growth { groups: vec![group(String::new()); MAX_DETAILS + 1], ..Growth::default() });
    reject(&|details| details.zones = vec![(String::new(), 1); MAX_DETAILS + 1]);
    reject(&|details| details.taints = vec![("x".repeat(MAX_DETAIL_BYTES + 1), 1)]);

    let Ask::ReportGrowth(mut growth) = report_growth("c0", 1) else { panic!("a report of growth") };
    growth.room.nodes = vec![growth.room.nodes[0]; MAX_NODE_SIZES + 1];
    writer.reject(Command::ReportGrowth(growth));
}

fn reject_tokens(writer: &mut Writer) {
    let until = Timestamp(writer.fleet.time.0 + 10_000);
    let put = |cluster: &str, digest: u8, uid: &str| Command::PutToken {
        cluster: name(cluster),
        token: Box::new(JoinToken { digest: Digest([digest; 32]), uid: uid.to_owned(), until, used_by: None }),
    };
    let exchange = |cluster: &str, digest: u8, uid: &str, key: u8| {
        let by = TokenUser { uid: uid.to_owned(), key: Digest([key; 32]) };
        Command::ExchangeToken(Box::new(TokenExchange { cluster: name(cluster), token: Digest([digest; 32]), by }))
    };
    writer.fleet.must(Ask::PutCluster { spec: Box::new(cluster("new", 4)), expected: None });
    writer.reject(put("none", 1, ""));
    writer.reject(put("new", 1, &"x".repeat(MAX_UID_BYTES + 1)));
    writer.reject(put("c0", 1, "uid-copy"));
    writer.reject(put("new", 1, "uid-c0"));

    writer.fleet.command(put("new", 1, "uid-new"));
    writer.reject(exchange("new", 1, "", 1));
    writer.reject(exchange("new", 2, "uid-new", 1));
    writer.reject(exchange("none", 1, "uid-new", 1));
    writer.reject(exchange("new", 1, "uid-other", 1));
    writer.fleet.command(exchange("new", 1, "uid-new", 1));
    writer.reject(exchange("new", 1, "uid-new", 2));
    writer.fleet.time = until;
    writer.reject(exchange("new", 1, "uid-new", 1));
}

fn reject_request_ids(writer: &mut Writer) {
    let command = Command::DeletePool { name: name("none") };
    let now = writer.fleet.time;
    let used = retry(1000, now);
    writer.reject_as(used, command.clone());
    writer.reject_as(Retry { fingerprint: 7, ..used }, command.clone());
    let window = writer.fleet.state.policy().spec.request_window.0;
    writer.reject_as(retry(1001, Timestamp(now.0 + 2 * window)), command.clone());
    writer.fleet.time = Timestamp(now.0 + 2 * window);
    writer.reject_as(retry(1002, now), command);
}

fn reject_after_restore(writer: &mut Writer) {
    writer.reject(Command::Incarnate { incarnation: Incarnation(0) });
    writer.fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    writer.reject(Command::ReleaseTenant { name: name("few-1"), purge: true, expected: None });
}

fn variant(rejection: &Rejection) -> u8 {
    match rejection {
        Rejection::Stale => 0,
        Rejection::NotFound { .. } => 1,
        Rejection::AlreadyExists { .. } => 2,
        Rejection::Conflict { .. } => 3,
        Rejection::RequestIdReused => 4,
        Rejection::RequestIdExpired { .. } => 5,
        Rejection::Unplaceable { .. } => 6,
        Rejection::PendingFull { .. } => 7,
        Rejection::QuotaExceeded { .. } => 8,
        Rejection::Invalid { .. } => 9,
        Rejection::InUse { .. } => 10,
        Rejection::Fenced { .. } => 11,
        Rejection::Broken { .. } => 12,
        Rejection::RequestKeysFull { .. } => unreachable!("this log has no keys; the log of level 26 has this rejection"),
    }
}

const VARIANTS: u8 = 13;

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

#[test]
fn rejections_keep_their_texts_and_digests() {
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    if update {
        std::fs::write(file("rejections.log"), log_to_bytes(&write_log())).expect("written");
    }
    let log = log_from_bytes(&std::fs::read(file("rejections.log")).expect("a golden log"));
    let (mut state, mut lines, mut variants) = (State::default(), String::new(), BTreeSet::new());
    for (index, batch) in &log {
        for outcome in apply(&mut state, *index, batch).outcomes {
            if let Outcome::Rejected(rejection) = outcome {
                variants.insert(variant(&rejection));
                let _ = writeln!(lines, "{index} {:016x} {rejection:?}", state.digest());
            }
        }
    }
    assert_eq!(variants, (0..VARIANTS).collect(), "every kind of rejection occurs");
    assert!(state.check_invariants().is_empty(), "{:?}", state.check_invariants());
    let again = apply(&mut state, 1, &log[0].1).outcomes.remove(0);
    let _ = writeln!(lines, "an entry that was applied before: {again:?}");
    if update {
        std::fs::write(file("rejections.txt"), &lines).expect("written");
    }
    let expected = std::fs::read_to_string(file("rejections.txt")).expect("golden rejections");
    assert_eq!(lines, expected);
}
