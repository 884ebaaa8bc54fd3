//! The schedule of a whole cluster, in virtual time. A fake stands for the cloud's disks and its bucket.
#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

use roadstead_core::model::backup::{BackupPolicy, Backups as Record, Keep, StoreSpec};
use roadstead_core::model::{Millis, Name};
use roadstead_core::reconcile::NamespaceSeen;
use roadstead_wire::backup_agents::wire_intent;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::backup::{Call, Contents, Job, Original, Sizes, TenantData};
use crate::engine::tests::cluster::{TestCluster, revision};
use crate::interpreter::Failed;

const TENANTS: u64 = 1000;
const HOUR: u64 = 3600;

/// A snapshot takes five minutes, and attaching and reading its disk half a minute.
struct Cloud;

#[tonic::async_trait]
impl TenantData for Cloud {
    async fn read(&mut self, _: bool) -> Result<Contents, Failed> {
        Ok(Contents::default())
    }

    async fn hold(&mut self, _: Consistency, turn: &Turn) -> Result<Consistency, Failed> {
        turn.give_back_during(sleep(Duration::from_secs(300))).await;
        sleep(Duration::from_secs(30)).await;
        Ok(Consistency::Snapshot)
    }

    async fn run(&mut self, _: Option<&str>, call: Call) -> Result<Value, Failed> {
        Ok(if matches!(call.job, Job::List { .. }) { json!([]) } else { Value::Null })
    }

    async fn release(&mut self) -> Result<(), Failed> {
        Ok(())
    }

    async fn use_scratch(&mut self, _: Vec<String>) -> Result<bool, Failed> {
        unreachable!("nothing is restored")
    }

    async fn receive(&mut self, _: &Contents, _: &Sizes, _: Option<Original>) -> Result<Vec<String>, Failed> {
        unreachable!("nothing is restored")
    }

    async fn swap_note(&mut self, _: Option<(&str, &str)>) -> Result<String, Failed> {
        unreachable!("nothing is restored")
    }
}

fn hourly_tenants() -> ReceivedIntent {
    let (key, name, mut intent) = (ClusterKey::generate(), Name::new("bucket").unwrap(), ReceivedIntent::default());
    let store = StoreSpec {
        shape: Default::default(),
        name: name.clone(),
        location: "s3:store.example/bucket".to_owned(),
        credentials: Some(name.clone()),
        residency: String::new(),
        recovery_key: key.public(),
    };
    let policy =
        BackupPolicy { verify: None, store: name.clone(), every: Millis::from_secs(HOUR), keep: Keep { hourly: 1, daily: 1, weekly: 1 } };
    let tenant = |id| {
        let copies = vec![seal_password(key.public(), TenantId(id), "password").unwrap()];
        let record = Record { repository: Some(Repository { store: name.clone(), name: "acme".to_owned(), copies }), ..Record::default() };
        let (store, policy) = (store.clone(), Some(policy.clone()));
        let backup = BackupIntent { record, store, policy, revision: revision(5), locked_out: Vec::new(), has_counters: false };
        let backup = Some(wire_intent(&backup, v1::TenantSpec::default()));
        v1::TenantIntent { uid: TenantId(id).to_string(), backup, ..crate::engine::tests::tenant() }
    };
    let (tenants, generation) = ((1..=TENANTS).map(tenant).collect(), Some(v1::Revision { incarnation: 0, index: 5 }));
    intent.receive(&v1::WatchIntentResponse { tenants, generation, ..Default::default() });
    intent.set_key(key);
    intent
}

/// Returns each tenant's times between two backups, in seconds, and the warnings of all tenants at the end.
async fn after_three_hours(ready_nodes: u32) -> (Vec<Vec<u64>>, Vec<String>) {
    const TICK: u64 = 5;
    let cluster = TestCluster { ready_nodes, data: Some(|| Box::new(Cloud)), ..TestCluster::new(0, true) };
    let (intent, mut backups, mut made) = (hourly_tenants(), Backups::new(), BTreeMap::<_, BTreeSet<_>>::new());
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(revision(3)), ..TenantSeen::default() };
    let step = Step { actions: Vec::new(), condition: Condition::Running };
    for second in (0..3 * HOUR).step_by(TICK.try_into().unwrap()) {
        backups.begin(&cluster, &intent, intent.tenants().keys().map(|id| (*id, &seen, &step)), Timestamp(second * 1000));
        let works = |it: &&Running| it.turn.phase() == Phase::Works;
        assert!(backups.tenants.values().flat_map(|known| &known.running).filter(works).count() <= pace::turns(ready_nodes));
        let end = Instant::now() + Duration::from_secs(TICK);
        while tokio::time::timeout_at(end, backups.changed()).await.is_ok() {}
        for (id, known) in &backups.tenants {
            for news in &known.unconfirmed {
                let News::Made(_, point) = news else { panic!("{news:?}") };
                made.entry(*id).or_default().insert(point.time.0 / 1000);
            }
        }
    }
    let gaps = made.values().map(|times| times.iter().zip(times.iter().skip(1)).map(|(earlier, later)| later - earlier).collect());
    (gaps.collect(), intent.tenants().keys().filter_map(|id| backups.lateness(*id)).map(str::to_owned).collect())
}

#[tokio::test(start_paused = true)]
async fn a_thousand_tenants_keep_an_hourly_schedule_although_each_snapshot_takes_five_minutes() {
    let (gaps, warnings) = after_three_hours(25).await;
    assert_eq!((gaps.iter().filter(|gaps| !gaps.is_empty()).count() as u64, warnings), (TENANTS, Vec::new()));
    assert!(gaps.iter().flatten().all(|gap| (HOUR..HOUR + 120).contains(gap)), "{:?}", gaps.iter().flatten().max());
}

#[tokio::test(start_paused = true)]
async fn a_schedule_that_cannot_be_kept_is_a_warning_with_the_numbers() {
    let (_, warnings) = after_three_hours(3).await;
    let numbers = "schedules need 1000 an hour, and it can make 436 (4 at a time, 33s each)";
    assert!(warnings.len() > 500 && warnings.iter().all(|it| it.contains(numbers)), "{}: {:?}", warnings.len(), warnings.first());
    assert!(warnings[0].len() <= roadstead_core::model::MAX_WHY_BYTES);
}
