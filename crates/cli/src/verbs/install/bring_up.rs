//! `install`: shows its steps, and carries them out. Every step can be repeated, so an interrupted run continues with the next one.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::future::OptionFuture;
use roadstead_client::Client;
use roadstead_controllers::install::hub::Hub;
use roadstead_controllers::install::manifests::{
    self, BACKUP, CLIENT_PORT, NAME, PORTAL, PORTAL_SECRET, RELAY, RELAY_PORT, REPLICAS, STORE, STORE_SECRET,
};
use roadstead_controllers::install::progress::{self, Majority};
use roadstead_controllers::install::record::{Record, Settings};
use roadstead_controllers::join::cluster::WriteResult;
use roadstead_controllers::objects::identity;
use roadstead_core::model::secret::SecretValues;
use roadstead_documents::change::Difference;
use serde::Serialize;
use serde_json::Value;

use super::certificates::{self, Home};
use super::steps::{Steps, shown};
use super::store;
use crate::connection::unattended;
use crate::failure::{Exit, Failure};
use crate::output::print_note;
use crate::verbs::admin::save_backup;

/// The time limit of one call to the service, with its retries.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const DEPLOYMENT: (&str, &str) = ("apps/v1", "Deployment");

/// Arguments of `roadstead install`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead install --kube-context hub --dry-run
  roadstead install --kube-context hub \\
      --image registry.example.com/roadstead:1 \\
      --store s3:s3.example.com/tenants --store-credentials bucket.env
  # upgrade; the other settings stay
  roadstead install --kube-context hub \\
      --image registry.example.com/roadstead:2

The command creates a CA on this machine, and runs three replicas, the portal and a relay in the namespace
`roadstead`. The replicas and the relay each get a load balancer. When all is healthy, it writes your context.
Run it again to continue after an interruption, to renew the certificates, or to change a setting.")]
pub struct Install {
    /// Folder with the CA, as `roadstead pki` keeps it; NAME/pki beside the config file if omitted.
    #[arg(long, value_name = "DIR")]
    pki: Option<PathBuf>,
    /// File with the lines KEY=VALUE that give access to the bucket of --store. Once they have worked, they replace those of all clusters.
    #[arg(long, value_name = "FILE")]
    store_credentials: Option<String>,
    #[command(flatten)]
    steps: Steps,
    #[command(flatten)]
    settings: Settings,
}

/// What `install` will do, and afterwards also its result.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Plan {
    dry_run: bool,
    kube_context: String,
    /// Whether the service begins without data.
    is_new: bool,
    image: String,
    context: String,
    pki: PathBuf,
    /// The objects that are created or changed.
    changes: Vec<String>,
    /// The file for the backup before an upgrade.
    backup: Option<PathBuf>,
    server: Option<String>,
    relay: Option<String>,
}

impl Plan {
    fn text(&self, record: &Record, home: &Home) -> String {
        let certificates =
            if home.has_authority() { "Issue or renew certificates with the CA" } else { "Create a new CA and certificates" };
        let steps = [
            Some(format!("{certificates} in {}.", self.pki.display())),
            self.backup.as_ref().map(|file| format!("Back up the service to {}.", file.display())),
            Some(format!("Run three replicas with the image {}. Existing replicas restart one at a time, if they change.", self.image)),
            (!record.is_closed).then(|| "Restart the replicas once, so that none of them can create a second group.".to_owned()),
            Some("Run the portal and the relay.".to_owned()),
            (!record.settings.bridge.is_empty()).then(|| "Run the bridge, which creates the kind Tenant in this cluster.".to_owned()),
            Some(format!("Write your context `{}`.", self.context)),
            record.settings.store.as_ref().map(|_| format!("Back the service up every hour, into the store `{STORE}`.")),
        ];
        let steps = steps.into_iter().flatten().zip(1..).map(|(step, number)| format!("  {number}. {step}\n"));
        let changes = if self.changes.is_empty() { "none".to_owned() } else { self.changes.join("\n  ") };
        let (what, steps) = (if self.is_new { "gets a new, empty" } else { "has a" }, String::from_iter(steps));
        format!(
            "The cluster `{}` {what} placement service. Steps:\n{steps}Changes in the namespace {NAME}:\n  {changes}\n\n",
            self.kube_context
        )
    }
}

impl Install {
    /// Installs, upgrades or repairs the service.
    ///
    /// # Errors
    /// The cluster or the caller's files belong to another service, a restart is not safe, or a step does not end in time.
    pub async fn run(self) -> Result<(), Failure> {
        let kube = self.steps.connect().await?;
        let hub = Hub(&kube);
        let existing = hub.any_of_replicas().await?;
        let mut record = match hub.record().await? {
            Some(record) => record.updated(self.settings.clone())?,
            None => hub.first_record(self.settings.clone(), existing.as_deref()).await?,
        };
        // Without any volume, the replicas have no group that they could join.
        let is_new = existing.is_none();
        record.is_closed &= !is_new;
        hub.check_no_agent(&record).await?;
        let name = self.settings.name.as_deref().unwrap_or(record.settings.name());
        let home = Home::find(name, self.pki.as_deref(), hub.trust().await?.as_ref())?;
        let credentials = self.credentials(&hub, &record).await?;
        if let Some(location) = self.settings.store.as_ref().and(record.settings.store.as_ref()).filter(|_| record.is_closed)
            && progress::majority(&hub.pods(NAME).await?) != Majority::Lost
        {
            let client = unattended(&home.context(&self.server(&hub, &record).await?)?, CALL_TIMEOUT)?;
            store::check(&client, location, self.settings.image.is_some()).await?;
        }
        let mut plan = Plan { is_new, ..self.plan(&hub, &record, &home).await? };
        if let Some(new) = credentials.as_ref().map(store::secret) {
            let old = hub.read(("v1", "Secret"), STORE_SECRET).await?;
            let verb = old.map_or(Some("create"), |old| (old["data"] != new["data"]).then_some("change"));
            plan.changes.extend(verb.map(|verb| format!("{verb} secret/{STORE_SECRET}")));
        }
        let report = self.steps.report;
        report.text(&plan.text(&record, &home));
        if self.steps.dry_run {
            report.text("Nothing was changed (dry run).\n");
        } else {
            self.carry_out(&hub, record, &home, credentials, &mut plan).await.map_err(Failure::after_changes)?;
        }
        report.document(&plan)
    }

    /// New credentials for the store; `None` if the installation keeps its own, or has no store.
    async fn credentials(&self, hub: &Hub<'_>, record: &Record) -> Result<Option<SecretValues>, Failure> {
        match (&self.store_credentials, &record.settings.store) {
            (Some(file), Some(_)) => store::read_credentials(file).map(Some),
            (Some(_), None) => Err(Failure::usage("--store-credentials needs --store")),
            (None, Some(_)) if hub.read(("v1", "Secret"), STORE_SECRET).await?.is_none() => {
                Err(Failure::usage("--store needs --store-credentials")
                    .hint("for S3, the file must set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"))
            }
            (None, _) => Ok(None),
        }
    }

    async fn plan(&self, hub: &Hub<'_>, record: &Record, home: &Home) -> Result<Plan, Failure> {
        let (image, context) = (record.settings.image().to_owned(), home.name.clone());
        let mut plan = Plan {
            dry_run: self.steps.dry_run,
            kube_context: self.steps.context_name(),
            image,
            context,
            pki: home.pki.clone(),
            ..Plan::default()
        };
        let majority = progress::majority(&hub.pods(NAME).await?);
        let (bridge, unwanted) = bridge_objects(hub, record).await?;
        plan.changes.extend(unwanted.iter().map(|object| format!("delete {}", shown(identity(object)))));
        for manifest in
            [vec![manifests::namespace()], manifests::replicas(record), manifests::others(record), bridge, manifests::backup(record)]
                .concat()
        {
            let (kind, name) = identity(&manifest);
            if hub.read(kind, name).await?.is_some_and(|object| object["metadata"]["deletionTimestamp"].is_string()) {
                return Err(Failure::failed(format!("{} is being deleted", shown((kind, name)))).hint("wait until it is gone"));
            }
            let verb = match hub.0.write(&manifest, true).await? {
                WriteResult::Done(Difference::Unchanged) => continue,
                WriteResult::Done(Difference::Created) | WriteResult::NotChecked => "create",
                WriteResult::Done(_) if kind.1 == "StatefulSet" && record.is_closed => {
                    plan.backup = backup_before_restart(majority, home)?;
                    "change"
                }
                WriteResult::Done(_) => "change",
            };
            plan.changes.push(format!("{verb} {}", shown((kind, name))));
        }
        Ok(plan)
    }

    async fn carry_out(
        &self,
        hub: &Hub<'_>,
        mut record: Record,
        home: &Home,
        credentials: Option<SecretValues>,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        let (report, may_replace) = (self.steps.report, plan.is_new && store::has_key(&home.pki));
        let secret = home.issue()?;
        // The first credentials are kept for a run that continues this one. Later ones must prove themselves.
        let is_first = hub.read(("v1", "Secret"), STORE_SECRET).await?.is_none();
        let of_store = credentials.as_ref().filter(|_| is_first).map(store::secret);
        write(hub, [manifests::namespace()].into_iter().chain(of_store).chain([manifests::stored(&record), secret])).await?;
        if let Some(file) = &plan.backup {
            let client = unattended(&home.context(&self.server(hub, &record).await?)?, CALL_TIMEOUT)?;
            self.steps.wait_for("three voters", || check_group(&client)).await?;
            report.text(&save_backup(&client, file).await?);
        }
        self.roll_out(hub, manifests::replicas(&record)).await?;
        let server = self.server(hub, &record).await?;
        let context = home.context(&server)?;
        let client = unattended(&context, CALL_TIMEOUT)?;
        self.steps.wait_for("three voters", || check_group(&client)).await?;
        if !record.is_closed {
            record.is_closed = true;
            write(hub, [manifests::stored(&record)]).await?;
            self.roll_out(hub, manifests::replicas(&record)).await?;
            self.steps.wait_for("three voters", || check_group(&client)).await?;
        }

        if hub.read(("v1", "Secret"), PORTAL_SECRET).await?.is_none() {
            write(hub, [certificates::for_portal()?]).await?;
        }
        let (bridge, unwanted) = bridge_objects(hub, &record).await?;
        self.roll_out(hub, [manifests::others(&record), bridge].concat()).await?;
        for (kind, name) in unwanted.iter().map(identity) {
            hub.delete(kind, name).await?;
        }

        let is_current = home.save(context)?;
        let has_key = self.schedule_backups(hub, &record, &client, home, credentials).await?;
        let keys = if has_key { "the key of your CA, and the recovery key of your backups" } else { "the key of your CA" };
        plan.relay = address(hub, RELAY, RELAY_PORT).await.ok();
        let relay = plan.relay.as_deref().unwrap_or("no address yet: see `kubectl -n roadstead get service roadstead-relay`");
        let select = if is_current { String::new() } else { format!("roadstead config use-context {}\n      ", home.name) };
        report.text(&format!(
            "The placement service is healthy.\n  service  {server}\n  relay    {relay}\n  portal   https://{PORTAL}.{NAME}.svc:7423\n\n\
             Keep a copy of {} in a safe place: it has {keys}.\n\nNext: {select}roadstead status\n",
            home.pki.display()
        ));
        if may_replace {
            print_note!("note: this service is empty. If it replaces a lost one, restore a backup first: see docs/guides/replace-hub.md");
        }
        plan.server = Some(server);
        Ok(())
    }

    /// Waits for a first backup. If that fails or is interrupted with new credentials, the earlier ones return. Returns
    /// whether `home` has the recovery key.
    async fn schedule_backups(
        &self,
        hub: &Hub<'_>,
        record: &Record,
        client: &Client,
        home: &Home,
        credentials: Option<SecretValues>,
    ) -> Result<bool, Failure> {
        let is_asked = self.settings.store.is_some();
        // A new pod is ready only after a backup, which proves the location and the credentials.
        if (credentials.is_some() || is_asked) && hub.read(DEPLOYMENT, BACKUP).await?.is_some() {
            hub.delete(DEPLOYMENT, BACKUP).await?;
            self.steps.until_gone(hub, DEPLOYMENT, BACKUP).await?;
        }
        let Some(location) = &record.settings.store else {
            print_note!("note: nothing backs the service up; add --store and --store-credentials");
            return Ok(false);
        };
        let has_key = store::declare(client, location, is_asked, &home.pki).await?;
        let earlier = hub.read(("v1", "Secret"), STORE_SECRET).await?.filter(|_| credentials.is_some());
        write(hub, credentials.as_ref().map(store::secret)).await?;
        let result = tokio::select! {
            result = self.roll_out(hub, manifests::backup(record)) => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::new(Exit::Interrupted, "interrupted")),
            () = crate::signals::terminated() => Err(Failure::new(Exit::Interrupted, "terminated")),
        };
        let Err(failure) = result else { return Ok(has_key) };
        let Some(mut earlier) = earlier else { return Err(failure) };
        let Some(mut secret) = credentials.as_ref().map(store::secret).filter(|new| new["data"] != earlier["data"]) else {
            return Err(failure);
        };
        secret["data"] = earlier["data"].take();
        write(hub, [secret].into_iter().chain(manifests::backup(record))).await?;
        Err(failure.hint("the earlier credentials are in use again within two minutes"))
    }

    /// Writes objects, and waits until all pods of the workloads among them are up to date and ready.
    async fn roll_out(&self, hub: &Hub<'_>, objects: Vec<Value>) -> Result<(), Failure> {
        write(hub, objects.clone()).await?;
        for (kind, name) in objects.iter().map(identity).filter(|((api_version, _), _)| *api_version == "apps/v1") {
            let check = || async move {
                let workload = hub.read(kind, name).await?.ok_or_else(|| Failure::failed("it was deleted"))?;
                let hint = format!("kubectl -n {NAME} describe pods -l app.kubernetes.io/name={name}");
                let pods = hub.pods(name).await?;
                for pod in Vec::from_iter(progress::stuck(&workload, &pods)) {
                    hub.delete(("v1", "Pod"), pod).await?;
                }
                let Some(why) = progress::waits_for(&workload, &pods) else { return Ok(()) };
                // This pod runs, but is not ready, while the bucket refuses its backups.
                let log = OptionFuture::from(pods.first().filter(|_| name == BACKUP).map(|pod| hub.last_error(pod))).await.flatten();
                Err(Failure::failed(log.map_or(why.clone(), |line| format!("{why}; its log says: {line}"))).hint(hint))
            };
            self.steps.wait_for(&shown((kind, name)), check).await?;
        }
        Ok(())
    }

    async fn server(&self, hub: &Hub<'_>, record: &Record) -> Result<String, Failure> {
        match &record.settings.server {
            Some(server) => Ok(server.clone()),
            None => self.steps.wait_for("the load balancer", || address(hub, NAME, CLIENT_PORT)).await,
        }
    }
}

/// The objects of the bridge that the record wants, and the existing ones that it no longer wants. The kind `Tenant` and its objects stay.
async fn bridge_objects(hub: &Hub<'_>, record: &Record) -> Result<(Vec<Value>, Vec<Value>), Failure> {
    let objects = manifests::bridge(record);
    if !record.settings.bridge.is_empty() {
        return Ok((objects, Vec::new()));
    }
    let (mut existing, has_bridge) = (Vec::new(), hub.has_bridge().await?);
    for (kind, name) in objects.iter().rev().filter(|_| has_bridge).map(identity) {
        existing.extend(hub.read(kind, name).await?);
    }
    Ok((Vec::new(), existing))
}

/// The file for a backup before the replicas restart, if they can still write one. Fails if a restart would stop the service.
fn backup_before_restart(majority: Majority, home: &Home) -> Result<Option<PathBuf>, Failure> {
    match majority {
        Majority::Safe => {
            Ok(Some(home.pki.with_file_name(format!("{}-{}.backup", home.name, jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ")))))
        }
        Majority::Fragile => Err(Failure::failed("one replica is not ready, so the restart of another one would stop the service")
            .hint("repair that replica first: kubectl -n roadstead get pods")
            .hint("if it cannot run the new image: kubectl -n roadstead set image pod/POD '*=OLD_IMAGE'")),
        Majority::Lost => {
            print_note!("warning: fewer than two replicas are ready, so the service is not backed up before they restart");
            Ok(None)
        }
    }
}

async fn write(hub: &Hub<'_>, objects: impl IntoIterator<Item = Value>) -> Result<(), Failure> {
    for object in objects {
        hub.0.write(&object, false).await?;
    }
    Ok(())
}

async fn address(hub: &Hub<'_>, service: &str, port: u16) -> Result<String, Failure> {
    let found = hub.read(("v1", "Service"), service).await?.and_then(|service| progress::address(&service, port));
    found.ok_or_else(|| {
        Failure::failed(format!("service/{service} has no external address"))
            .hint("if the cluster has no load balancers, add --server with a node's address and the node port of that Service")
    })
}

/// Succeeds if the group has its voters and a leader. If the leader itself answers, it must also have turned all features on.
async fn check_group(client: &Client) -> Result<(), Failure> {
    let status = client.status().await?;
    let voters = status.members.iter().filter(|member| member.voter).count();
    let why = match status.members.iter().find(|member| member.leader) {
        _ if voters < REPLICAS => format!("{voters} of {REPLICAS} replicas vote"),
        // A replica that has lost its volume has joined as a new member. With four voters, the restart of a replica ends the majority.
        _ if voters > REPLICAS => format!("the group has {voters} voters: remove the lost ones with `roadstead admin members remove`"),
        None => "there is no leader".to_owned(),
        Some(leader) if leader.supported_level > status.feature_level => "the replicas have not turned all features on".to_owned(),
        Some(_) => return Ok(()),
    };
    Err(Failure::failed(why).hint("kubectl -n roadstead logs statefulset/roadstead"))
}
