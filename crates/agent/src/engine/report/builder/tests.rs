use roadstead_core::model::intent::{CopyIntent, TenantIntent, VolumeIntent};
use roadstead_core::model::migration::{MoverSupport, Side, Stage};
use roadstead_core::model::{Bytes, Epoch, Incarnation, MAX_VOLUMES, Millis, Name, Owner, Requests, Role, ShardId, Timestamp, VolumeUid};
use roadstead_core::reconcile::{ClassMark, Condition, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen};

use super::*;
use crate::engine::status::TenantStatus;
use crate::interpreter::ClusterFacts;

/// More tenants than fit into two reports.
const COUNT: u64 = 2 * MAX_CHANGED_TENANTS as u64 + 7;

fn name(text: &str) -> Name {
    Name::new(text).expect("the name is valid")
}

fn tenant(id: u64) -> TenantIntent {
    TenantIntent {
        id: TenantId(id),
        epoch: Epoch::default(),
        shard: ShardId(0),
        role: Role::Run,
        name: name("acme"),
        owner: Owner::new("acme").expect("the owner is valid"),
        class: name("shop"),
        version: "1".to_owned(),
        values: "{}".to_owned(),
        hostnames: Vec::new(),
        volumes: Vec::new(),
        requests: Requests::default(),
        removal_approved: false,
        adoption: None,
        refill: None,
        deny_egress: false,
        sleep: Default::default(),
        spare: None,
        links: Default::default(),
        restore: Default::default(),
        vacated: Default::default(),
        secrets: Default::default(),
        copy: None,
    }
}

fn status<'a>(intent: &'a TenantIntent, seen: &'a TenantSeen, condition: &Condition) -> TenantStatus<'a> {
    TenantStatus {
        intent,
        seen,
        condition: condition.clone(),
        class_digest: "c1a55",
        sleep_obstacle: None,
        late_backups: None,
        unwritten_mark: None,
    }
}

/// The status of a cluster in which no tenant is worked on.
fn cluster<'a>(facts: &'a ClusterFacts, intent: &'a [TenantIntent], tenants: Vec<TenantStatus<'a>>) -> ClusterStatus<'a> {
    ClusterStatus {
        sleep: Vec::new(),
        omitted: &[],
        generation: Revision::default(),
        is_settled: true,
        intent,
        tenants,
        orphans: Vec::new(),
        orphan_namespaces: None,
        uid: "uid",
        cluster: "eu-1",
        capacity: Some(&facts.capacity),
        growth: Some(&facts.growth),
        info: Some(ClusterInfo::default()),
        details: &facts.details,
        entry: Some(facts.entry.clone()),
        secrets: None,
        backups: Vec::new(),
        static_volumes: &facts.static_volumes,
        mover_support: MoverSupport::default(),
        shared_drivers: &[],
        settings: "",
        movers: Vec::new(),
        copies: Vec::new(),
        time: Timestamp::default(),
    }
}

fn accept(builder: &mut ReportBuilder) {
    builder.accepted(&v1::ObserveResponse::default());
}

#[test]
fn everything_is_repeated_in_as_many_reports_as_necessary_and_a_lost_report_is_built_again() {
    let (intents, seen): (Vec<_>, _) = ((1..=COUNT).map(tenant).collect(), TenantSeen::default());
    let facts = ClusterFacts::default();
    let now = || cluster(&facts, &intents, intents.iter().map(|intent| status(intent, &seen, &Condition::Running)).collect());
    let mut builder = ReportBuilder::default();
    for _ in 0..2 {
        let first = builder.build(&now(), false).expect("everything is new");
        builder.failed();
        assert_eq!(builder.build(&now(), false).as_ref(), Some(&first), "a lost report is built again");
        accept(&mut builder);
        let mut uids: Vec<String> = first.tenants.into_iter().map(|tenant| tenant.uid).collect();
        while let Some(report) = builder.build(&now(), false) {
            uids.extend(report.tenants.into_iter().map(|tenant| tenant.uid));
            accept(&mut builder);
        }
        assert_eq!(uids.len() as u64, COUNT);
        uids.dedup();
        assert_eq!(uids.len() as u64, COUNT, "each tenant is reported once");
        builder.repeat();
    }
}

/// Returns a tenant and its observed state. The tenant's class has the `wanted` volumes, and has dropped `count` other volumes.
fn with_volumes(id: u64, count: usize, wanted: &[&str]) -> (TenantIntent, TenantSeen) {
    let volume = |text: &&str| VolumeIntent { name: name(text), size: Bytes(1), storage: "fast".to_owned(), uid: None };
    let there = |number: usize| VolumeSeen::Present { bytes: 1, uid: VolumeUid(number as u128) };
    let dropped = (0..count).map(|number| (name(&format!("{}-{number:02}", "volume".repeat(9))), there(number)));
    let all = dropped.chain(wanted.iter().zip(count..).map(|(text, number)| (name(text), there(number))));
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(Epoch::default()), volumes: all.collect(), ..TenantSeen::default() };
    (TenantIntent { volumes: wanted.iter().map(volume).collect(), ..tenant(id) }, seen)
}

#[test]
fn if_a_tenant_has_too_many_volumes_the_volumes_of_its_class_are_reported() {
    let ((intent, seen), facts) = (with_volumes(1, 70, &["z"]), ClusterFacts::default());
    let intents = [intent];
    let tenants = vec![status(&intents[0], &seen, &Condition::Running)];
    let report = ReportBuilder::default().build(&cluster(&facts, &intents, tenants), false).expect("a new tenant is reported");
    let volumes = &report.tenants[0].volumes;
    assert_eq!((volumes.len(), volumes[0].name.as_str()), (MAX_VOLUMES, "z"));
}

#[test]
fn a_complete_report_of_a_large_cluster_fits_into_one_message() {
    /// The largest message that the placement service accepts, in bytes.
    const MAX_MESSAGE: usize = 4 << 20;
    let (intents, seen): (Vec<_>, Vec<_>) = (1..=10_000).map(|id| with_volumes(id, 12, &[])).unzip();
    let (facts, blocked) = (ClusterFacts::default(), Condition::Blocked("no room ".repeat(40)));
    let revision = Revision { incarnation: Incarnation(300), index: u64::MAX };
    let intents: Vec<_> = intents.into_iter().map(|intent| TenantIntent { epoch: revision, ..intent }).collect();
    let digest = "c1a55c1a55c1a55c1a55c1a55c1a55c1";
    let of = |(intent, seen)| TenantStatus { class_digest: digest, ..status(intent, seen, &blocked) };
    let now = || ClusterStatus { generation: revision, ..cluster(&facts, &intents, intents.iter().zip(&seen).map(of).collect()) };
    let mut builder = ReportBuilder::default();
    let first = builder.build(&now(), false).expect("everything is new");
    assert!(first.encoded_len() < MAX_MESSAGE / 3, "{}", first.encoded_len());
    builder.accepted(&v1::ObserveResponse { revision: Some(values::wire_revision(revision)), complete_wanted: true, ..Default::default() });

    let whole = builder.build(&now(), false).expect("the placement service has asked for a complete report");
    assert!(whole.complete_at.is_some() && whole.encoded_len() < MAX_MESSAGE * 3 / 4, "{}", whole.encoded_len());
    assert_eq!(whole.tenants.len(), intents.len());
    let is_blocked = |tenant: &v1::SeenTenant| tenant.trouble.as_ref().is_some_and(|trouble| trouble.kind() == v1::trouble::Kind::Blocked);
    assert!(whole.tenants.iter().all(is_blocked));
    let is_full = |tenant: &&v1::SeenTenant| tenant.volumes.len() == 12;
    let mut full = whole.tenants.iter().filter(is_full).count();
    accept(&mut builder);
    while let Some(report) = builder.build(&now(), false) {
        assert!(report.tenants.iter().all(|tenant| is_full(&tenant)), "these reports contain the tenants in full");
        full += report.tenants.len();
        accept(&mut builder);
    }
    assert_eq!(full, intents.len(), "each tenant is reported once");
}

#[test]
fn the_trouble_of_a_deleted_volume_names_the_next_step() {
    let (data, uid) = (name("data"), VolumeUid(7));
    let volume = |name: &Name| VolumeIntent { name: name.clone(), size: Bytes(1), storage: "fast".to_owned(), uid: Some(uid) };
    let intents = [TenantIntent { volumes: vec![volume(&data), volume(&name("logs"))], ..tenant(1) }];
    let namespace = NamespaceSeen::Ours(Epoch::default());
    let seen = TenantSeen { namespace, volumes: [(data.clone(), VolumeSeen::Deleting { uid })].into(), ..TenantSeen::default() };
    let mut builder = ReportBuilder::default();
    let mut report = |condition: &Condition| {
        let facts = ClusterFacts::default();
        let now = cluster(&facts, &intents, vec![status(&intents[0], &seen, condition)]);
        let tenant = builder.build(&now, false).expect("a new tenant is reported").tenants.remove(0);
        accept(&mut builder);
        let trouble = tenant.trouble.clone().expect("the trouble is reported");
        (tenant.observed(), trouble.kind(), trouble.stop_loses_volume, trouble.why)
    };
    use v1::trouble::Kind;
    let going = "volume data is being deleted, which cannot be undone: its data exists only while the pods that use it run; \
                 copy it out of them before they stop or restart";
    assert_eq!(report(&Condition::Running), (v1::observed_tenant::Observed::Running, Kind::VolumeLost, true, going.to_owned()));
    let (_, _, stop_loses_volume, why) = report(&Condition::VolumeLost(name("logs")));
    assert_eq!((stop_loses_volume, why.as_str()), (true, going), "the volume that can still be saved comes first");
    let gone = "volume data is gone: the tenant stays stopped, and gets no empty volume; \
                run `roadstead restore`, or before you purge it, copy its PersistentVolume into a new tenant";
    let (_, kind, stop_loses_volume, why) = report(&Condition::VolumeLost(data));
    assert_eq!((kind, stop_loses_volume, why.as_str()), (Kind::VolumeLost, false, gone));
}

#[test]
fn a_late_tenant_is_reported_at_once_and_its_new_reasons_after_a_pause() {
    let (intents, seen, facts) = ([tenant(1)], TenantSeen::default(), ClusterFacts::default());
    let mut builder = ReportBuilder::default();
    let mut report = |condition: &Condition, seconds: u64, in_work: bool| {
        let tenants = intents.iter().filter(|_| !in_work).map(|intent| status(intent, &seen, condition)).collect();
        let time = Timestamp(1_800_000_000_000 + seconds * 1000);
        let now = ClusterStatus { is_settled: !in_work, time, ..cluster(&facts, &intents, tenants) };
        let report = builder.build(&now, false)?;
        accept(&mut builder);
        let trouble = report.tenants.into_iter().next()?.trouble;
        Some(trouble.map(|trouble| (trouble.kind(), trouble.why)))
    };
    let waits = |why: &str| Condition::Progressing(why.to_owned());
    let late = |why: &str| Condition::Late(why.to_owned());
    let is = |kind, why: &str| Some(Some((kind, why.to_owned())));
    use v1::trouble::Kind;
    assert_eq!(report(&waits("a"), 0, false), Some(None), "the wait has just begun");
    assert_eq!(report(&waits("a"), 4, false), None);
    assert_eq!(report(&waits("a"), 5, false), is(Kind::Waits, "a"));
    assert_eq!(report(&waits("b"), 9, false), None, "too soon for a new reason");
    assert_eq!(report(&late("b"), 10, false), is(Kind::Blocked, "b"));
    assert_eq!(report(&late("c"), 15, false), None, "too soon for a new reason");
    assert_eq!(report(&late("c"), 20, false), is(Kind::Blocked, "c"));
    // While a worker retries an action for the tenant, the tenant is not reported.
    assert_eq!(report(&late("c"), 21, true), None);
    assert_eq!(report(&waits("d"), 22, false), is(Kind::Waits, "d"), "the tenant has been waiting since the beginning");
    assert_eq!(report(&Condition::Running, 23, false), Some(None));
    assert_eq!(report(&waits("e"), 24, false), Some(None));
    assert_eq!(report(&waits("e"), 29, false), is(Kind::Waits, "e"));
}

#[test]
fn a_stopped_tenant_is_reported_as_stopped_even_if_it_has_a_trouble() {
    let intents = [TenantIntent { role: Role::Stopped, ..tenant(1) }];
    let facts = ClusterFacts::default();
    let why = || "a quota is not accepted".to_owned();
    let conditions = [Condition::Blocked(why()), Condition::Late(why()), Condition::Progressing(why())];
    let observed = |intents: &[TenantIntent], stopped: bool, namespace: NamespaceSeen| {
        let seen = TenantSeen { namespace, stopped, ..TenantSeen::default() };
        let observed = conditions.each_ref().map(|condition| {
            let report = ReportBuilder::default().build(&cluster(&facts, intents, vec![status(&intents[0], &seen, condition)]), false);
            let tenant = report.expect("a new tenant is reported").tenants.remove(0);
            let is_blocked = tenant.trouble.as_ref().map(v1::Trouble::kind) == Some(v1::trouble::Kind::Blocked);
            assert!(is_blocked || matches!(condition, Condition::Progressing(_)), "the trouble is reported, too");
            tenant.observed()
        });
        assert!(observed.iter().all(|one| *one == observed[0]), "{observed:?}");
        observed[0]
    };
    use v1::observed_tenant::Observed;
    let ours = || NamespaceSeen::Ours(Epoch::default());
    assert_eq!(observed(&intents, true, ours()), Observed::Stopped);
    assert_eq!(observed(&intents, false, ours()), Observed::Unspecified);
    assert_eq!(observed(&intents, true, NamespaceSeen::Foreign("another tenant".to_owned())), Observed::Unspecified);
    assert_eq!(observed(&[tenant(1)], true, ours()), Observed::Unspecified, "the tenant should run, so it is not reported as stopped");
}

#[test]
fn growth_is_reported_with_the_capacity_and_only_when_it_changes() {
    let mut facts = ClusterFacts::default();
    let mut builder = ReportBuilder::default();
    let mut report = |facts: &ClusterFacts| {
        let report = builder.build(&cluster(facts, &[], Vec::new()), false)?;
        accept(&mut builder);
        Some((report.capacity.is_some(), report.growth.map(|room| room.total.unwrap_or_default().pods)))
    };
    assert_eq!(report(&facts), Some((true, Some(0))));
    facts.growth.total.pods = 110;
    facts.capacity.allocatable.pods = 10;
    assert_eq!(report(&facts), Some((true, Some(110))));
    assert_eq!(report(&facts), None);
}

#[test]
fn a_notice_is_repeated_until_a_report_is_accepted() {
    let (facts, mut builder) = (ClusterFacts::default(), ReportBuilder::default());
    let sent = |builder: &mut ReportBuilder| builder.build(&cluster(&facts, &[], Vec::new()), false).map(|report| report.notices.len());
    assert_eq!(sent(&mut builder), Some(0));
    accept(&mut builder);
    builder.notices.extend([v1::TenantNotice::default()]);
    assert_eq!(sent(&mut builder), Some(1));
    builder.failed();
    assert_eq!(sent(&mut builder), Some(1));
    builder.restart();
    assert_eq!(sent(&mut builder), Some(1));
    accept(&mut builder);
    assert_eq!(sent(&mut builder), None);
}

#[test]
fn a_restart_of_a_ready_tenant_is_a_trouble_at_once_unless_the_tenant_was_changed() {
    use roadstead_core::reconcile::{Part, PartSeen};
    let (mut builder, facts) = (ReportBuilder::default(), ClusterFacts::default());
    let mut has_trouble = |version: &str, is_ready: bool| {
        let why = "process db has ended".to_owned();
        let (part, condition) =
            if is_ready { (PartSeen::Ready, Condition::Running) } else { (PartSeen::Waits(why.clone()), Condition::Progressing(why)) };
        let intents = [TenantIntent { version: version.to_owned(), ..tenant(1) }];
        let seen = TenantSeen { parts: [(Part::Workloads, part)].into(), ..TenantSeen::default() };
        builder.repeat();
        let report = builder.build(&cluster(&facts, &intents, vec![status(&intents[0], &seen, &condition)]), true).expect("it is required");
        accept(&mut builder);
        report.tenants[0].trouble.is_some()
    };
    assert_eq!([has_trouble("1", false), has_trouble("1", true)], [false, false], "the first start");
    assert_eq!([has_trouble("1", false), has_trouble("1", false), has_trouble("1", true)], [true, true, false], "a restart");
    assert!(!has_trouble("2", false), "a new version");
}

#[test]
fn a_start_after_sleep_is_a_trouble_at_once_if_it_tries_a_change() {
    use roadstead_core::model::sleep::Decided::{Asleep, Awake, Waking};
    let (mut builder, facts) = (ReportBuilder::default(), ClusterFacts::default());
    let mut has_trouble = |version: &str, decided, open_command: Option<&str>| {
        let condition = match decided {
            Asleep => Condition::Stopped,
            Waking => Condition::Progressing("it starts".to_owned()),
            Awake => Condition::Running,
        };
        let mut intents = [TenantIntent { version: version.to_owned(), ..tenant(1) }];
        intents[0].decide(decided);
        let seen = TenantSeen { open_command: open_command.map(str::to_owned), ..TenantSeen::default() };
        builder.repeat();
        let report = builder.build(&cluster(&facts, &intents, vec![status(&intents[0], &seen, &condition)]), true).expect("it is required");
        accept(&mut builder);
        report.tenants[0].trouble.is_some()
    };
    let mut cycle = |version, open_command| [Asleep, Waking, Awake].map(|decided| has_trouble(version, decided, open_command));
    assert_eq!([cycle("1", None), cycle("2", None), cycle("2", None)], [[false; 3], [false, true, false], [false; 3]]);
    assert_eq!(cycle("2", Some("it has not run")), [false, true, false]);
}

#[test]
fn a_restart_between_two_reports_is_a_trouble_until_the_service_has_had_time_to_act_on_it() {
    let (mut builder, facts, intents) = (ReportBuilder::default(), ClusterFacts::default(), [tenant(1)]);
    // Returns the reported trouble; empty if the tenant is reported without a trouble, and `None` if it is not reported.
    let mut report = |seconds: u64, restarts: &[(&str, u32)], is_accepted: bool| {
        let seen =
            TenantSeen { restarts: restarts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect(), ..TenantSeen::default() };
        let tenants = vec![status(&intents[0], &seen, &Condition::Running)];
        let report = builder.build(&ClusterStatus { time: Timestamp(seconds * 1000), ..cluster(&facts, &intents, tenants) }, false)?;
        if is_accepted {
            accept(&mut builder)
        } else {
            builder.failed()
        }
        Some(report.tenants[0].trouble.clone().unwrap_or_default().why)
    };
    assert_eq!(report(0, &[("pod a", 3), ("pod b", 1)], true).as_deref(), Some(""), "restarts before the tenant was ready");
    let later = [("pod b", 2)];
    assert_eq!(report(1, &later, false).as_deref(), Some("pod b has restarted"));
    assert_eq!(report(10, &later, true).as_deref(), Some("pod b has restarted"), "the first report was lost");
    assert_eq!(report(11, &later, true).as_deref(), Some(""));
    assert_eq!(report(12, &[("pod c", 1)], true).as_deref(), Some("pod c has restarted"));
    assert_eq!(report(13, &[("pod c", 1)], true), None);
    assert_eq!(report(17, &[("pod c", 1)], true).as_deref(), Some(""));
}

#[test]
fn a_lost_detached_volume_is_reported_without_a_trouble() {
    let (intents, facts) = ([tenant(1)], ClusterFacts::default());
    for volume in [VolumeSeen::Lost, VolumeSeen::Deleting { uid: VolumeUid(7) }] {
        let seen = TenantSeen { volumes: [(name("detached"), volume)].into(), ..TenantSeen::default() };
        let now = cluster(&facts, &intents, vec![status(&intents[0], &seen, &Condition::Running)]);
        let tenant = ReportBuilder::default().build(&now, false).expect("a new tenant is reported").tenants.remove(0);
        assert_eq!((&tenant.volumes[0].uid, &tenant.trouble), (&VolumeUid::LOST.to_string(), &None));
    }
}

#[test]
fn a_stopped_tenant_with_a_version_from_after_the_backup_has_a_warning() {
    let (facts, intent) = (ClusterFacts::default(), TenantIntent { role: Role::Stopped, ..tenant(1) });
    let class_mark = ClassMark::parse("shop@9 since 0.17");
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(intent.epoch), stopped: true, class_mark, ..TenantSeen::default() };
    let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &Condition::Stopped)]);
    let trouble = ReportBuilder::default().build(&now, false).expect("a report").tenants.remove(0).trouble.expect("a trouble");
    assert_eq!((trouble.kind(), trouble.why.starts_with("it got shop@9")), (v1::trouble::Kind::Warning, true));
}

#[test]
fn a_running_tenant_with_a_version_from_after_the_backup_does_not_prove_the_restored_version() {
    let (facts, intent) = (ClusterFacts::default(), tenant(1));
    let (namespace, parts) = (NamespaceSeen::Ours(intent.epoch), [(Part::Workloads, PartSeen::Differs)].into());
    let seen = TenantSeen { namespace, parts, stopped: false, class_mark: ClassMark::parse("shop@9 since 0.17"), ..TenantSeen::default() };
    let held = Condition::Blocked(roadstead_core::reconcile::undone_class_change(&intent, &seen).expect("a message"));
    let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &held)]);
    let reported = ReportBuilder::default().build(&now, false).expect("a report").tenants.remove(0);
    assert_eq!((reported.observed(), reported.class_digest.as_str()), (v1::observed_tenant::Observed::Running, ""));
}

#[test]
fn a_tenant_that_proves_nothing_about_its_version_is_reported_without_a_class_digest() {
    let ((intent, seen), facts) = (with_volumes(1, 1, &[]), ClusterFacts::default());
    for (is_version_unproven, digest) in [(false, "c1a55"), (true, "")] {
        let seen = TenantSeen { is_version_unproven, ..seen.clone() };
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &Condition::Running)]);
        assert_eq!(ReportBuilder::default().build(&now, false).expect("everything is new").tenants[0].class_digest, digest);
    }
}

#[test]
fn the_volumes_in_a_namespace_that_is_being_deleted_or_was_replaced_count_as_lost() {
    let ((mut intent, seen), facts) = (with_volumes(1, 1, &["data"]), ClusterFacts::default());
    let blocked = Condition::Blocked("why".to_owned());
    for namespace in [NamespaceSeen::Terminating(None), NamespaceSeen::Foreign("another".to_owned())] {
        let seen = TenantSeen { namespace, ..seen.clone() };
        for (uid, kind) in [(None, v1::trouble::Kind::Blocked), (Some(VolumeUid(1)), v1::trouble::Kind::VolumeLost)] {
            intent.volumes[0].uid = uid;
            let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &blocked)]);
            let tenant = ReportBuilder::default().build(&now, false).expect("everything is new").tenants.remove(0);
            assert_eq!(tenant.trouble.map(|trouble| trouble.kind()), Some(kind));
        }
    }
}

#[test]
fn a_container_without_a_probe_proves_a_new_version_only_after_it_has_run_for_some_time() {
    let ((intent, seen), facts) = (with_volumes(1, 1, &[]), ClusterFacts::default());
    let class_mark = Some(ClassMark { set_at: Epoch::default(), class: "shop@2".to_owned() });
    let mut builder = ReportBuilder::default();
    for (seconds, restarts, digest) in [(0, 0, ""), (7, 1, ""), (14, 1, ""), (15, 1, "c1a55")] {
        let restarts = [("pod web".to_owned(), restarts)].into();
        let seen = TenantSeen { class_mark: class_mark.clone(), restarts, time_to_prove: Millis::from_secs(8), ..seen.clone() };
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &Condition::Running)]);
        let report = builder.build(&ClusterStatus { time: Timestamp(seconds * 1000), ..now }, false).expect("no report was accepted");
        assert_eq!(report.tenants[0].class_digest, digest, "after {seconds} s");
    }
}

fn starting_in_target() -> (TenantIntent, TenantSeen) {
    let (mut intent, seen) = with_volumes(1, 1, &[]);
    intent.copy = Some(CopyIntent {
        migration: Epoch::default(),
        side: Side::Target,
        stage: Stage::Activate,
        peer: None,
        peer_address: String::new(),
        max_rate: None,
        leave: Vec::new(),
        forward_to: None,
        quiet_time: None,
        is_purged: false,
        reattach: None,
    });
    (intent, seen)
}

#[test]
fn troubles_in_the_soak_time_name_the_way_back_and_pods_of_the_old_copy() {
    let trouble = |side, role, intrusion: Option<&str>, condition: Condition| {
        let ((mut intent, seen), facts) = (starting_in_target(), ClusterFacts::default());
        (intent.role, intent.copy) = (role, intent.copy.take().map(|copy| CopyIntent { side, stage: Stage::Soak, ..copy }));
        let seen = TenantSeen { intrusion: intrusion.map(str::to_owned), ..seen };
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &condition)]);
        ReportBuilder::default().build(&now, false).expect("a report").tenants.remove(0).trouble.expect("a trouble at once")
    };
    assert!(trouble(Side::Target, Role::Run, None, Condition::VolumeLost(name("data"))).why.contains("`roadstead migration revert`"));
    let intruded = trouble(Side::Source, Role::Stopped, Some("a pod runs"), Condition::Progressing("it is being stopped".to_owned()));
    assert_eq!((intruded.kind(), intruded.why.as_str()), (v1::trouble::Kind::Blocked, "a pod runs"));
}

#[test]
fn a_container_without_a_probe_ends_the_start_in_a_target_only_after_it_has_run_for_some_time() {
    let ((mut intent, seen), facts) = (starting_in_target(), ClusterFacts::default());
    let (seen, mut builder) = (TenantSeen { time_to_prove: Millis::from_secs(8), ..seen }, ReportBuilder::default());
    for (seconds, runs) in [(0, false), (7, false), (8, true)] {
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &Condition::Running)]);
        let report = builder.build(&ClusterStatus { time: Timestamp(seconds * 1000), ..now }, false).expect("no report was accepted");
        assert_eq!(report.tenants[0].observed() == v1::observed_tenant::Observed::Running, runs, "after {seconds} s");
        assert_eq!(builder.has_trial(), !runs);
    }

    // A crash during this start is reported at once.
    let exited = Condition::Progressing("exited".to_owned());
    for restarts in [0, 1] {
        let seen = TenantSeen { restarts: [("web".to_owned(), restarts)].into(), ..seen.clone() };
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, &exited)]);
        assert_eq!(ReportBuilder::default().build(&now, false).expect("a report").tenants[0].trouble.is_some(), restarts > 0);
    }

    // A tenant that is woken in its soak time crashes once, and has a trouble until it has proved itself.
    intent.copy.as_mut().unwrap().stage = Stage::Soak;
    let (up, down, mut builder) = (Condition::Running, Condition::Progressing("exited".to_owned()), ReportBuilder::default());
    let steps = [(0, &Condition::Stopped), (1, &up), (2, &down), (7, &down), (8, &up), (15, &up), (16, &up)];
    let mut known = v1::SeenTenant::default();
    let reported = steps.map(|(seconds, condition)| {
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, condition)]);
        let mut report = builder.build(&ClusterStatus { time: Timestamp(seconds * 1000), ..now }, true).expect("a report is due");
        accept(&mut builder);
        known = report.tenants.pop().unwrap_or(known.clone());
        (known.observed() == v1::observed_tenant::Observed::Running, known.trouble.is_some())
    });
    assert_eq!(reported.map(|(runs, _)| runs), [false, false, false, false, false, false, true]);
    assert_eq!(reported[3..].iter().map(|(_, has_trouble)| *has_trouble).collect::<Vec<_>>(), [true, true, true, false]);
}

#[test]
fn a_tenant_that_keeps_crashing_has_a_trouble_until_it_has_run_twice_as_long() {
    let ((intent, seen), facts, mut builder) = (with_volumes(1, 1, &[]), ClusterFacts::default(), ReportBuilder::default());
    let (up, down) = (Condition::Running, Condition::Progressing("exited".to_owned()));
    let mut known = v1::SeenTenant::default();
    let mut reason_at = |seconds: u64, restarts: u32, condition: &Condition| {
        let seen = TenantSeen { restarts: [("pod web".to_owned(), restarts)].into(), ..seen.clone() };
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, condition)]);
        let mut report = builder.build(&ClusterStatus { time: Timestamp(seconds * 1000), ..now }, true).expect("a report is due");
        accept(&mut builder);
        known = report.tenants.pop().unwrap_or(known.clone());
        known.trouble.clone().map(|trouble| trouble.why)
    };
    reason_at(0, 0, &up);
    reason_at(12, 0, &down);
    assert_eq!(reason_at(13, 1, &up), None, "one crash is no loop");
    reason_at(25, 1, &down);
    for seconds in [27, 50] {
        assert_eq!(reason_at(seconds, 2, &up).as_deref(), Some("pod web keeps restarting"));
    }
    assert_eq!(reason_at(51, 2, &up), None);
    reason_at(700, 2, &down);
    assert_eq!(reason_at(701, 3, &up), None, "the earlier crashes are forgotten");
}

#[test]
fn a_tenant_that_keeps_crashing_in_its_target_is_blocked_unless_another_container_still_starts() {
    let ((intent, seen), facts, mut builder) = (starting_in_target(), ClusterFacts::default(), ReportBuilder::default());
    let (up, down) = (Condition::Running, Condition::Progressing("exited".to_owned()));
    let mut known = v1::SeenTenant::default();
    let steps = [(0, &down, false), (2, &down, false), (3, &down, true), (3, &down, false), (4, &down, false), (5, &up, false)];
    let blocked = (0..).zip(steps).map(|(number, (restarts, condition, may_crash_at_start))| {
        let (restarts, time_to_prove) = ([("pod web".to_owned(), restarts)].into(), Millis::from_secs(8));
        let seen = TenantSeen { restarts, may_crash_at_start, time_to_prove, ..seen.clone() };
        let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, condition)]);
        let mut report = builder.build(&ClusterStatus { time: Timestamp(number * 20_000), ..now }, true).expect("a report is due");
        accept(&mut builder);
        known = report.tenants.pop().unwrap_or(known.clone());
        known.trouble.as_ref().is_some_and(|trouble| trouble.why.ends_with("pod web keeps crashing: exited"))
    });
    assert_eq!(blocked.collect::<Vec<_>>(), [false, false, false, false, true, true]);
}

#[test]
fn a_tenant_that_is_ready_between_its_crashes_is_blocked_only_soon_after_its_move() {
    let ((mut intent, seen), facts) = (starting_in_target(), ClusterFacts::default());
    intent.copy.as_mut().unwrap().stage = Stage::Soak;
    let (up, down) = (Condition::Running, Condition::Progressing("exited".to_owned()));
    for (seconds_apart, is_blocked) in [(15, true), (90, false)] {
        let mut builder = ReportBuilder::default();
        let reasons =
            (0..).zip([(0, &up), (1, &down), (1, &up), (2, &down), (2, &up), (3, &down)]).map(|(number, (restarts, condition))| {
                let seen = TenantSeen { restarts: [("pod web".to_owned(), restarts)].into(), ..seen.clone() };
                let now = cluster(&facts, std::slice::from_ref(&intent), vec![status(&intent, &seen, condition)]);
                let mut report = builder.build(&ClusterStatus { time: Timestamp(number * seconds_apart * 1000), ..now }, true)?;
                accept(&mut builder);
                Some(report.tenants.pop()?.trouble?.why)
            });
        let blocked: Vec<bool> = reasons.map(|why| why.is_some_and(|why| why.contains("keeps crashing"))).collect();
        assert_eq!(blocked, [false, false, false, false, false, is_blocked]);
    }
}

#[test]
fn a_sleeper_is_omitted_only_while_the_service_knows_its_state() {
    use roadstead_core::model::sleep::{Decided, SeenSleep};

    let (mut intents, facts, seen) = ([tenant(1)], ClusterFacts::default(), TenantSeen { stopped: true, ..TenantSeen::default() });
    intents[0].decide(Decided::Asleep);
    let (ids, mut builder) = ([intents[0].id], ReportBuilder::default());
    let asleep = SeenSleep { id: ids[0], epoch: Epoch::default(), activity: Activity::Asleep, answered: Revision::default() };
    let whole =
        || ClusterStatus { sleep: vec![asleep], ..cluster(&facts, &intents, vec![status(&intents[0], &seen, &Condition::Stopped)]) };
    for _ in 0..2 {
        assert!(!builder.may_omit(ids[0]));
        let report = builder.build(&whole(), false).expect("the sleeper is news");
        assert_eq!((report.tenants.len(), report.sleep.len(), builder.quiet.len()), (1, 1, 0));
        accept(&mut builder);
        assert!(builder.build(&whole(), false).is_none() && builder.quiet == ids && builder.may_omit(ids[0]));
        assert!(builder.build(&ClusterStatus { omitted: &ids, ..cluster(&facts, &intents, Vec::new()) }, false).is_none());
        assert!(builder.build(&whole(), false).is_none(), "the omitted report is still known");
        builder.repeat();
    }
    builder.build(&whole(), false);
    builder.accepted(&v1::ObserveResponse { revision: Some(v1::Revision::default()), complete_wanted: true, ..Default::default() });
    assert!(!builder.may_omit(ids[0]), "a complete report has every tenant");
}
