//! Follows migrations through the API of the placement service.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, ensure};
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_api::v1::{ListMigrationsRequest, Migration, MigrationStage};
use roadstead_tests::group::Group;
use roadstead_tests::process::{until, until_none_left};
use tonic::transport::Channel;

/// Reads the migrations of one tenant.
pub(super) struct Stages {
    client: MigrationServiceClient<Channel>,
    tenant: String,
}

/// How a migration stopped its tenant.
#[derive(Default)]
pub(super) struct Stop {
    /// The duration of the stop, as predicted when the stop began.
    pub(super) predicted: Duration,
    /// When each stage began, from Quiesce to Soak. A very short stage may be missing.
    pub(super) stages: Vec<(MigrationStage, SystemTime)>,
}

/// All migrations, by the name of their tenant.
async fn list(mut client: MigrationServiceClient<Channel>) -> Result<BTreeMap<String, Migration>> {
    let (mut all, mut request) = (BTreeMap::new(), ListMigrationsRequest::default());
    loop {
        let page = client.list_migrations(request.clone()).await?.into_inner();
        all.extend(page.migrations.into_iter().map(|migration| (migration.tenant.clone(), migration)));
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

/// Waits until the migrations of all these tenants are in a stage; with `None`, until they have ended. Returns the migrations of that moment.
pub(super) async fn until_all_in(group: &Group, tenants: &[&str], stage: Option<MigrationStage>) -> Result<BTreeMap<String, Migration>> {
    let client = MigrationServiceClient::new(group.channel(1, "admin-test")?);
    until_none_left(&format!("the stage of all migrations is {stage:?}"), || async {
        let all = list(client.clone()).await?;
        let others = tenants.iter().filter(|tenant| all.get(**tenant).map(Migration::stage) != stage);
        Ok(others.map(|tenant| format!("{tenant}: {:?}", all.get(*tenant))).collect())
    })
    .await?;
    list(client).await
}

impl Stages {
    pub(super) fn of(group: &Group, tenant: &str) -> Result<Self> {
        Ok(Self { client: MigrationServiceClient::new(group.channel(1, "admin-test")?), tenant: tenant.to_owned() })
    }

    pub(super) async fn now(&self) -> Result<Option<Migration>> {
        Ok(list(self.client.clone()).await?.remove(&self.tenant))
    }

    pub(super) async fn until(&self, what: &str, holds: impl Fn(&Migration) -> bool) -> Result<Migration> {
        until(what, || async {
            let migration = self.now().await?.context("the tenant does not move")?;
            ensure!(holds(&migration), "{migration:?}");
            Ok(migration)
        })
        .await
    }

    pub(super) async fn until_end(&self) -> Result<()> {
        until("the migration ends", || async { self.now().await?.map_or(Ok(()), |migration| Err(anyhow!("{migration:?}"))) }).await
    }

    /// Waits until both clusters have verified a new round. A round that may already be running does not count.
    pub(super) async fn until_new_round(&self) -> Result<()> {
        let round = |migration: &Migration| migration.verified_round.as_ref().map_or(0, |round| round.number);
        let before = self.now().await?.as_ref().map_or(0, round);
        self.until("a new round is verified", |migration| round(migration) > before + 1).await.map(drop)
    }

    /// Waits until the tenant runs in the cluster `target`.
    pub(super) async fn until_arrival(&self, target: &str) -> Result<Stop> {
        let stop = RefCell::new(Stop::default());
        let has_arrived = |migration: &Migration| {
            let (mut stop, stage) = (stop.borrow_mut(), migration.stage());
            if let Some(predicted) = migration.predicted_stop.filter(|_| stop.stages.is_empty()) {
                stop.predicted = predicted.try_into().unwrap_or_default();
            }
            let is_stop =
                matches!(stage, MigrationStage::Quiesce | MigrationStage::FinalCopy | MigrationStage::Activate | MigrationStage::Soak);
            if migration.target == target && is_stop && stop.stages.iter().all(|(known, _)| *known != stage) {
                stop.stages.extend(migration.stage_time.and_then(|time| Some((stage, SystemTime::try_from(time).ok()?))));
            }
            migration.target == target && matches!(stage, MigrationStage::Soak | MigrationStage::Cleanup)
        };
        self.until("the tenant runs in its target", has_arrived).await?;
        Ok(stop.into_inner())
    }
}

impl Stop {
    /// Describes a pause between two times: the total length, the time in each stage, and the predicted length.
    pub(super) fn describe(&self, (first, last): (SystemTime, SystemTime)) -> String {
        let overlap = |from: SystemTime, to: SystemTime| to.min(last).duration_since(from.max(first)).unwrap_or_default();
        let parts: Vec<String> =
            self.stages.windows(2).map(|pair| format!("{:?} {:.1?}", pair[0].0, overlap(pair[0].1, pair[1].1))).collect();
        format!("{:.1?} ({}); predicted: {:.1?}", overlap(first, last), parts.join(", "), self.predicted)
    }

    /// When the first and the last stage began.
    pub(super) fn span(&self) -> Result<(SystemTime, SystemTime)> {
        self.stages.first().zip(self.stages.last()).map(|(first, last)| (first.1, last.1)).context("no stage was seen")
    }
}
