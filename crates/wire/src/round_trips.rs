//! Messages that are read and written again stay the same. Every field has a value of its own, so a lost or swapped field shows.

use prost_types::{Duration, Timestamp};
use roadstead_api::v1;
use roadstead_api::v1::tenant_intent::Role;
use roadstead_core::model::plan::Plan;
use roadstead_core::model::{Millis, Name, Policy, Pool, Revision};
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::{
    class, cloud, cluster, details, intent, inventory, json, movers, observation, plan, plan_policy, policy, pool, rollout, sleep, tenant,
};

const AT: At<'static> = At::Top("message");
const TENANT_UID: &str = "000100000000002a";
const VOLUME_UID: &str = "0c9ee5b2-52b8-4d7c-9a5e-2f3a1b0c4d5e";

fn checked<T>(read: impl FnOnce(&mut Check) -> Option<T>) -> T {
    Check::all(read).expect("the message is valid")
}

fn revision(index: u64) -> Option<v1::Revision> {
    Some(v1::Revision { incarnation: 1, index })
}

fn duration(seconds: i64) -> Option<Duration> {
    Some(Duration { seconds, nanos: 0 })
}

fn resources(first: u64) -> Option<v1::Resources> {
    Some(v1::Resources {
        cpu_millicores: first,
        memory_bytes: first + 1,
        pods: first + 2,
        storage_bytes: first + 3,
        attachments: first + 4,
    })
}

fn pod_size(first: u64) -> Option<v1::PodSize> {
    Some(v1::PodSize { cpu_millicores: first, memory_bytes: first + 1 })
}

fn requests() -> Option<v1::Requests> {
    Some(v1::Requests { total: resources(500), largest_pod: pod_size(100) })
}

fn nodes() -> Vec<v1::NodeSize> {
    vec![v1::NodeSize { allocatable: pod_size(40), largest_free: pod_size(30), count: 3 }]
}

fn own_cluster() -> Name {
    Name::new("eu-1").unwrap()
}

#[test]
fn an_intent_stays_the_same() {
    let secret = v1::SecretIntent { name: "smtp".into(), version: revision(5), sealed: vec![1, 2].into(), peer_needs_copy: true };
    let copy = v1::CopyIntent {
        migration: revision(6),
        side: v1::copy_intent::Side::ReattachingTarget.into(),
        stage: v1::MigrationStage::FinalCopy.into(),
        peer_fingerprint: vec![3; 32].into(),
        peer_address: "mover.example:7430".into(),
        max_rate: 1000,
        leave: vec!["cache".into()],
        forward_to: Some(v1::ClusterEntry { addresses: vec!["entry.example".into()] }),
        quiet_time: Some(crate::values::wire_duration(roadstead_core::model::Millis(90_500))),
        reattach: Some(v1::ReattachIntent { peer: "eu-2".into(), volumes: vec!["data".into()] }),
        purged: true,
    };
    let wire = v1::TenantIntent {
        backup: None,
        deletion_mark: None,
        left_repository: None,
        data_uid: None,
        adoption: None,
        refill: None,
        replaces_orphan: false,
        has_unlisted_data: true,
        stops_for_restore: true,
        shares_outside: true,
        sleep: Some(v1::SleepIntent { after: duration(0), asleep: true, order: v1::SleepOrder::Wake.into(), order_revision: revision(8) }),
        spare: None,
        deny_egress: false,
        uid: TENANT_UID.into(),
        epoch: revision(2),
        shard: 7,
        role: Role::Receive.into(),
        name: "acme".into(),
        owner: "acme-gmbh".into(),
        class: "shop".into(),
        version: "1.2".into(),
        values_json: r#"{"plan":"small"}"#.into(),
        hostnames: vec!["acme.example".into()],
        volumes: vec![v1::VolumeIntent { name: "data".into(), size_bytes: 9, storage: "fast".into(), uid: VOLUME_UID.into() }],
        requests: requests(),
        removal_agreed: true,
        awaits_reports: true,
        class_set_at: revision(3),
        vacated: vec![v1::VacatedCluster { cluster: "eu-3".into(), revision: revision(4) }],
        secrets: Some(v1::SecretsIntent { given: vec![secret], deleted: vec!["old".into()], peer_key: vec![4; 32].into() }),
        copy: Some(copy),
        link_to: Some(v1::GateLink { peer_key: vec![5; 32].into(), relay: "relay.example:7440".into() }),
        links_from: vec![v1::GateLink { peer_key: vec![6; 32].into(), relay: "192.0.2.1:7440".into() }],
    };
    for (refill, replaces_orphan) in [(None, false), (Some(false), false), (Some(true), false), (Some(false), true)] {
        let wire = v1::TenantIntent { refill, replaces_orphan, ..wire.clone() };
        assert_eq!(intent::wire_intent(&intent::intent(&wire).unwrap()), wire);
    }
    let data_uid = Some(v1::DataUidIntent { uid: TENANT_UID.into(), role: wire.role });
    let hidden = v1::TenantIntent { data_uid, role: Role::Unspecified.into(), ..wire.clone() };
    assert_eq!(intent::wire_intent(&intent::intent(&hidden).unwrap()), hidden);
    for (taken, role, for_older_agents) in [
        (false, Role::Run, Role::Unspecified),
        (false, Role::Absent, Role::Absent),
        (true, Role::Run, Role::Unspecified),
        (true, Role::Receive, Role::Unspecified),
    ] {
        let spare = Some(v1::SpareIntent { spare: Some(v1::Spare { first_name: "spare-1".into(), taken }), role: role.into() });
        let wire = v1::TenantIntent { spare, role: for_older_agents.into(), sleep: None, ..wire.clone() };
        assert_eq!(intent::wire_intent(&intent::intent(&wire).unwrap()), wire);
    }
}

#[test]
fn a_report_of_sleep_stays_the_same_without_unknown_activities() {
    let seen = |activity, answered| v1::SeenSleep { uid: TENANT_UID.into(), epoch: revision(2), activity, answered };
    let wire = [seen(1, None), seen(2, revision(3)), seen(3, None), seen(99, None)];
    let read = checked(|check| sleep::seen(check, &wire));
    assert_eq!(read.iter().map(sleep::wire_seen).collect::<Vec<_>>(), wire[..3]);
}

#[test]
fn a_share_for_sleepers_is_refused_until_all_replicas_know_it() {
    let put = |sleep_share| {
        let wire = v1::Pool { name: "home".into(), spec: Some(v1::PoolSpec { sleep_share, ..Default::default() }), ..Default::default() };
        Check::all(|check| pool::pool(check, Some(&wire), &State::default())).map(|spec| spec.sleep_share)
    };
    assert_eq!((put(None).unwrap(), put(Some(100)).unwrap()), (100, 100));
    assert!(put(Some(20)).unwrap_err().message().contains("upgrade all replicas first"));
    assert!(put(Some(0)).unwrap_err().message().contains("from 1 to 100"));
}

#[test]
fn a_class_stays_the_same_for_the_service_and_for_agents() {
    let given = v1::Class {
        name: "shop".into(),
        version: "1.2".into(),
        requests: requests(),
        volumes: vec![v1::VolumeSpec { name: "data".into(), size_bytes: 9, storage: "fast".into(), grow: true }],
        retain: duration(60),
        values_schema_json: r#"{"type":"object"}"#.into(),
        template_json: "{}".into(),
        spares: Some(v1::Spares { count: 20, per: v1::spares::Per::Region.into() }),
        ..v1::Class::default()
    };
    let version = checked(|check| class::class(check, Some(&given)));
    let stored = class::wire(&version, 0);
    assert_eq!(class::class_unchecked(&stored).unwrap(), version);
    assert_eq!(v1::Class { revision: None, digest: String::new(), ..stored }, given);
}

#[test]
fn a_tenants_spec_stays_the_same() {
    let wire = v1::TenantSpec {
        backup: None,
        owner: "acme-gmbh".into(),
        class: "shop".into(),
        version: "1.2".into(),
        values_json: r#"{"plan":"small"}"#.into(),
        hostnames: vec!["acme.example".into()],
        volumes: vec![v1::VolumeSize { name: "data".into(), size_bytes: 9 }],
        desired: v1::Desired::Hibernated.into(),
        priority: 3,
        deletion_protection: true,
        deny_egress: false,
        namespace: "legacy".to_owned(),
        sleep_after: duration(900),
        labels: [("plan".into(), "pro".into())].into(),
        deadline: Some(Timestamp { seconds: 1_800_000_000, nanos: 5_000_000 }),
        constraints: Some(v1::Constraints { regions: vec!["eu".into()], ..v1::Constraints::default() }),
    };
    assert_eq!(tenant::wire_spec(&checked(|check| tenant::spec(check, "acme", Some(&wire)))), wire);
}

#[test]
fn a_clusters_spec_stays_the_same() {
    let spec = v1::ClusterSpec {
        uid: "uid".into(),
        provider: "metal".into(),
        region: "eu-west".into(),
        zones: vec!["a".into()],
        residency: "eu".into(),
        labels: [("tier".into(), "gold".into())].into(),
        pool: "home".into(),
        dedicated_to: vec!["acme-gmbh".into()],
        tenant_cap: 100,
        high_water: 80,
        shard_cap: 20,
        max_shards: 6,
        overcommit_percent: [("cpu".into(), 200)].into(),
        cordoned: true,
        ..v1::ClusterSpec::default()
    };
    let wire = v1::Cluster { name: "eu-1".into(), spec: Some(spec), ..v1::Cluster::default() };
    assert_eq!(cluster::wire_without_status(&checked(|check| cluster::cluster(check, Some(&wire)))), wire);
}

#[test]
fn an_inventory_stays_the_same() {
    let capacity = v1::Capacity { allocatable: resources(100), used_by_others: resources(10), nodes: nodes() };
    assert_eq!(inventory::wire_capacity(&checked(|check| inventory::capacity(check, AT, &capacity))), capacity);
    assert_eq!(inventory::wire_capacity(&inventory::capacity_unchecked(&capacity)), capacity);
    let growth = v1::GrowthRoom { total: resources(50), nodes: nodes() };
    assert_eq!(inventory::wire_growth(&checked(|check| inventory::growth(check, AT, &growth))), growth);
    let volumes = v1::StaticVolumes {
        free: [("local".into(), v1::FreeVolumes { sizes: [(9, 2)].into() })].into(),
        bound: [(TENANT_UID.into(), 1)].into(),
        ..v1::StaticVolumes::default()
    };
    assert_eq!(inventory::wire_static_volumes(&checked(|check| inventory::static_volumes(check, AT, &volumes))), volumes);
    let info = v1::ClusterInfo { version: "v1.34".into(), agent_version: "0.1".into(), nodes: 4, ready_nodes: 3, orphans: 2, held_back: 1 };
    assert_eq!(inventory::wire_info(&inventory::info(&info)), info);
}

#[test]
fn a_clusters_details_stay_the_same() {
    use v1::network_policies::Upheld;
    let group = v1::GrowthGroup { name: "apps".into(), nodes: Some(2), room: pod_size(8), held_back: true };
    let wire = v1::ClusterDetails {
        network_policies: Some(v1::NetworkPolicies {
            ingress: Upheld::Yes.into(),
            egress: Upheld::No.into(),
            why: "probed".into(),
            since: None,
        }),
        growth: Some(v1::Growth { room: pod_size(16), groups: vec![group] }),
        open_nodes: 4,
        zones: vec![v1::NodeCount { name: "a".into(), nodes: 5 }],
        taints: vec![v1::NodeCount { name: "gpu".into(), nodes: 6 }],
        memory_pressure: 1,
        disk_pressure: 2,
        pid_pressure: 3,
    };
    assert_eq!(details::wire(&checked(|check| details::details(check, AT, &wire)), None), wire);
}

#[test]
fn an_observed_tenant_stays_the_same() {
    let trouble =
        v1::Trouble { kind: v1::trouble::Kind::VolumeLost.into(), why: "deleted".into(), stop_loses_volume: true, ..Default::default() };
    let wire = v1::SeenTenant {
        uid: TENANT_UID.into(),
        epoch: revision(2),
        observed: v1::observed_tenant::Observed::HandedOver.into(),
        volumes: vec![v1::TenantVolume { name: "data".into(), uid: VOLUME_UID.into() }],
        trouble: Some(trouble),
        ..v1::SeenTenant::default()
    };
    let request = v1::ObserveRequest { uid: "uid".into(), tenants: vec![wire.clone()], ..v1::ObserveRequest::default() };
    let read = checked(|check| observation::observation(check, &own_cluster(), &request));
    assert_eq!(observation::wire_seen_tenant(&read.tenants[0], Some(read.report.tenants[0].phase), ""), wire);
}

#[test]
fn a_mover_stays_the_same() {
    let volume = v1::SeenVolume {
        name: "data".into(),
        size_bytes: 9,
        bound: true,
        driver: "csi".into(),
        zones: vec!["a".into()],
        ..Default::default()
    };
    let wire = v1::SeenMover {
        uid: TENANT_UID.into(),
        epoch: revision(2),
        fingerprint: vec![1; 32].into(),
        address: "mover.example:7430".into(),
        round: Some(v1::CopyRound {
            number: 3,
            last: true,
            root: vec![2; 32].into(),
            files: 4,
            bytes: 5,
            sent_bytes: 6,
            duration: duration(7),
        }),
        trouble: "the disk is full".into(),
        check: Some(v1::MoveCheck {
            obstacles: vec!["a port is taken".into()],
            max_stop: duration(8),
            deadline: duration(21),
            time_to_prove: duration(22),
            gate_starting: false,
            gate_problem: "no pod".into(),
            ready_within: duration(9),
            stop_within: duration(10),
            volumes: Some(v1::SeenVolumes { items: vec![volume] }),
        }),
        outlook: v1::TroubleOutlook::Lasts.into(),
        differences: vec!["a file".into()],
    };
    let request = v1::ObserveRequest { movers: vec![wire.clone()], ..v1::ObserveRequest::default() };
    let copies = checked(|check| movers::copies(check, &own_cluster(), &request)).unwrap();
    let findings = movers::findings(&copies, &request.movers).remove(0).findings;
    let volumes = movers::observed_volumes(&request.movers).remove(0).volumes;
    assert_eq!(movers::wire_mover(&copies.movers[0], findings.trouble.unwrap().1, &findings.differences, Some(&volumes)), wire);
}

#[test]
fn the_progress_of_a_copy_stays_the_same() {
    let progress = v1::CopyProgress { round: 1, bytes_done: 2, bytes_left: 3, bytes_per_second: 4, dirty_per_second: Some(5) };
    let wire = v1::SeenCopy { uid: TENANT_UID.into(), epoch: revision(2), progress: Some(progress) };
    let request = v1::ObserveRequest { copies: vec![wire.clone()], ..v1::ObserveRequest::default() };
    let read = checked(|check| movers::progress(check, &own_cluster(), &request)).unwrap();
    assert_eq!(movers::wire_seen_copy(&read.copies[0]), wire);
}

#[test]
fn a_pool_stays_the_same() {
    let pattern = v1::ClusterSpec {
        provider: "cloud".into(),
        region: "eu-west".into(),
        pool: "burst".into(),
        tenant_cap: 100,
        high_water: 80,
        shard_cap: 20,
        max_shards: 6,
        ..v1::ClusterSpec::default()
    };
    let settings = v1::CloudSpec {
        currency: "EUR".into(),
        node_hour_micros: 1,
        cluster_hour_micros: 2,
        gb_month_micros: 3,
        hour_limit_micros: Some(4),
        month_limit_micros: Some(5),
        limit_horizon: duration(6),
        max_clusters: 7,
        max_nodes: 80,
        min_cluster_nodes: 9,
        max_cluster_nodes: 10,
        node: resources(100),
        cluster_lead_time: Some(v1::LeadTime { p50: duration(11), p99: duration(12) }),
        node_lead_time: Some(v1::LeadTime { p50: duration(13), p99: duration(14) }),
        give_up_after: duration(15),
        retry_after: duration(16),
        probability_permille: 17,
        forecast_only: true,
        home_after: duration(18),
        home_soak: duration(19),
        shrink_after: duration(20),
        cluster: Some(pattern),
        template: "kind: Cluster".into(),
        waiting: Some(v1::WaitingGoal { permille: 24, longer_than: duration(25) }),
        isolation: v1::Isolation::Waived.into(),
    };
    let spec = v1::PoolSpec {
        kind: v1::pool_spec::Kind::Burst.into(),
        order: 21,
        sleep_share: None,
        price_micros: 22,
        policy: v1::pool_spec::Policy::Pack.into(),
        egress_price_micros: Some(23),
        cloud: Some(settings.clone()),
    };
    let wire = v1::Pool { name: "burst".into(), spec: Some(spec), ..v1::Pool::default() };
    let spec = checked(|check| pool::pool(check, Some(&wire), &State::default()));
    let egress = checked(|check| pool::egress(check, Some(&wire))).unwrap();
    let cloud = checked(|check| cloud::cloud(check, &spec.name, Some(&settings))).unwrap();
    let stored = Pool { spec, created: Revision::default(), changed: Revision::default() };
    assert_eq!(v1::Pool { revision: None, ..pool::wire(&stored, egress, cloud.as_ref()) }, wire);
}

fn budget() -> Option<v1::PlanBudget> {
    Some(v1::PlanBudget { moves: Some(2), bytes: Some(32), duration: duration(33), price_micros: Some(34) })
}

fn plan_settings() -> v1::PlanPolicy {
    let goals = v1::PlanGoals {
        overfull: Some(11),
        high_water: Some(12),
        even: Some(13),
        fewer_clusters: Some(14),
        cheaper_pools_hours: Some(15),
        spread_owners: Some(16),
        spread_zones: Some(17),
        owner_percent: Some(18),
        headroom: Some(19),
    };
    v1::PlanPolicy {
        goals: Some(goals),
        canaries: Some(v1::PlanCanaries { clusters: vec!["eu-1".into()], owners: vec!["acme-gmbh".into()], tenants: Some(20) }),
        budget: budget(),
        bar: Some(v1::MoveBar { per_move: Some(21), per_gib: Some(22), large_bytes: Some(23), per_stop_second: Some(24) }),
        rest: duration(25),
        soak: duration(26),
        moves_per_owner: Some(27),
        survive: v1::FailureToSurvive::Region.into(),
        when_short: v1::plan_policy::WhenShort::Refuse.into(),
        rebalancer: Some(v1::Rebalancer { mode: v1::rebalancer::Mode::Propose.into(), every: duration(28) }),
    }
}

#[test]
fn the_policy_stays_the_same() {
    let quota = |tenants, cpu| v1::Quota { tenants: Some(tenants), resources: [("cpu".into(), cpu)].into() };
    let moves = v1::MovePolicy {
        at_once: Some(v1::MovesAtOnce { fleet: Some(54), cluster: Some(53), shard: Some(52), link: Some(51) }),
        bandwidth: Some(v1::MoveBandwidth { fleet: Some(56), link: Some(55) }),
        max_stop: duration(57),
        deadline: duration(59),
        needs_gate: true,
        max_rounds: Some(58),
        if_too_long: v1::move_policy::IfTooLong::Abort.into(),
        window: "22:00-04:00 Europe/Berlin".into(),
    };
    let spec = v1::PolicySpec {
        default_quota: Some(quota(1, 2)),
        quotas: [("acme-gmbh".into(), quota(3, 4))].into(),
        max_pending: Some(5),
        pending_tries_per_batch: Some(6),
        silent_after: duration(7),
        request_window: duration(8),
        max_requests: Some(9),
        usage_months: Some(24),
        moves: Some(moves),
        plans: Some(plan_settings()),
    };
    let wire = v1::Policy { spec: Some(spec), revision: None };
    let stored = Policy { spec: checked(|check| policy::policy(check, Some(&wire))), changed: Revision::default() };
    let moves = checked(|check| policy::moves(check, Some(&wire))).unwrap();
    let plans = checked(|check| plan_policy::plans(check, Some(&wire))).unwrap();
    assert_eq!(policy::wire(&stored, &moves, &plans).spec, wire.spec);
}

#[test]
fn a_plans_spec_stays_the_same() {
    let of_kind = |kind: v1::PlanKind| v1::PlanSpec {
        kind: kind.into(),
        cluster: "eu-1".into(),
        budget: budget(),
        soak: duration(5),
        ..v1::PlanSpec::default()
    };
    for wire in [
        v1::PlanSpec { cluster: String::new(), ..of_kind(v1::PlanKind::Rebalance) },
        of_kind(v1::PlanKind::Drain),
        of_kind(v1::PlanKind::Fill),
        of_kind(v1::PlanKind::Failover),
        v1::PlanSpec { shard: 7, ..of_kind(v1::PlanKind::Evacuate) },
        v1::PlanSpec { version: "v1.35".into(), in_place: true, ..of_kind(v1::PlanKind::Upgrade) },
    ] {
        let order = checked(|check| plan::order(check, Some(&wire)));
        let made = Plan {
            name: Name::new("plan-1").unwrap(),
            purpose: order.purpose,
            revision: Revision::default(),
            limits: order.limits,
            soak: order.soak.unwrap(),
            moves: Vec::new(),
            clusters: Vec::new(),
            staying: Vec::new(),
            staying_count: 0,
            gain: 0,
            duration: Millis::default(),
            notes: Vec::new(),
        };
        assert_eq!(plan::wire_dry_run(&State::default(), &made).spec, Some(wire));
    }
}

#[test]
fn the_options_of_a_roll_out_stay_the_same() {
    use v1::cohort::Selector;
    use v1::failure_limit::Limit;
    let selectors = [Selector::Owner("acme-gmbh".into()), Selector::Label("tier=gold".into()), Selector::BasisPoints(2500)];
    for limit in [Limit::Tenants(3), Limit::BasisPoints(400)] {
        let wire = v1::RolloutOptions {
            cohorts: selectors.iter().map(|selector| v1::Cohort { selector: Some(selector.clone()) }).collect(),
            shard_by_shard: true,
            backup: true,
            max_failing: Some(v1::FailureLimit { limit: Some(limit) }),
            ready_within: duration(5),
            soak: duration(6),
        };
        assert_eq!(rollout::wire_options(&checked(|check| rollout::options(check, AT, Some(&wire)))), wire);
    }
}

#[test]
fn a_message_in_json_stays_the_same() {
    let text = r#"{"pageSize":5,"pageToken":"","consistency":"CONSISTENCY_STALE"}"#;
    let message = json::from_json(json::method("FleetService", "ListClusters").unwrap().input(), text.as_bytes()).unwrap();
    assert_eq!(String::from_utf8(json::to_json(&message).unwrap()).unwrap(), text);
}
