//! `restore`: gives one tenant the data of a backup.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_controllers::bridge::object::mark_of;
use roadstead_core::model::is_obstacle_in;
use roadstead_wire::backup::{store_problem, tenant_of_repository};

use super::gone::Gone;
use super::keys::KeyFiles;
use super::restoring::{choose, follow, until_written, warn_if_live, warn_of_newer_copy};
use super::tenant::tenant_name;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::backups::{document, phrase, time};
use crate::output::flags::Report;
use crate::output::print_note;
use crate::verbs::moves::move_to;
use crate::verbs::settling::until_settled;
use crate::verbs::waiting::{WAIT_FLAGS, WaitFlags, Waiting};

/// Arguments of `roadstead restore`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead restore acme --dry-run              # what would be lost
  roadstead restore acme --accept-loss --watch
  roadstead restore acme --at 2027-01-31T12:00:00Z --accept-loss
  roadstead restore acme --abort
  roadstead restore acme.DIGITS --recovery-key recovery.key   # a purged tenant
  roadstead restore --from s3:HOST/BUCKET --recovery-key recovery.key   # all

The backup is read before the tenant stops. The replaced data stays for a week, as a backup that --at restores by its
exact time. `roadstead admin restore` restores the placement service instead.")]
pub struct Restore {
    /// Tenant: NAME or tenant/NAME. With --recovery-key: the repositories of tenants that this fleet does not have.
    #[arg(required_unless_present = "from", value_name = "TENANT", value_parser = tenant_or_repository)]
    tenants: Vec<String>,
    /// Use the last backup that began at or before this time (RFC 3339), instead of the newest.
    #[arg(long, value_name = "TIME")]
    at: Option<jiff::Timestamp>,
    /// Give up what the tenant has written since the backup.
    #[arg(long)]
    accept_loss: bool,
    /// Overwrite the present data even if it cannot be saved, as when the store is full.
    #[arg(long)]
    i_know: bool,
    /// Move the restored tenant to this cluster. Implies --watch.
    #[arg(long, value_name = "CLUSTER")]
    to: Option<String>,
    #[command(flatten)]
    keys: KeyFiles,
    /// Restore the tenants of the store at this location, apart from the deleted and erased ones. Declares the store if necessary.
    #[arg(long, value_name = "LOCATION", requires = "recovery_key", value_parser = location)]
    from: Option<String>,
    /// Give the tenant of a repository another name.
    #[arg(long = "as", value_name = "NAME", requires = "recovery_key", value_parser = tenant_name)]
    new_name: Option<String>,
    /// End a restore that has not begun to write. The tenant goes on with its data.
    #[arg(long, conflicts_with_all = ["at", "accept_loss", "i_know", "to", "recovery_key"])]
    abort: bool,
    /// Show what would be lost, but change nothing.
    #[arg(long, conflicts_with = WAIT_FLAGS)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    report: Report,
    #[command(flatten)]
    connection: Connection,
}

impl Restore {
    /// # Errors
    /// There is no such backup, the loss is not accepted, the restore fails, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        if let Some(cluster) = &self.to
            && client.cluster(cluster, false).await?.spec.is_some_and(|spec| spec.cordoned || spec.draining)
        {
            return Err(Failure::failed(format!("cluster/{cluster} takes no tenants")).hint("uncordon it, or choose another one"));
        }
        // A recovery needs this process for its later steps, and so does a move with an older service.
        let must_wait = self.to.is_some() || !self.keys.is_empty();
        let waiting = self.waiting.begin(&self.connection).or(must_wait.then_some(Waiting::WATCH)).filter(|_| !self.dry_run);
        let restored = match &self.tenants[..] {
            names if !self.keys.is_empty() => {
                let (from, new_name) = (self.from.as_deref(), self.new_name.as_deref());
                Gone { client: &client, keys: self.keys.open(&client).await?, at: self.at, from, new_name, report: self.report }
                    .restore(names, waiting)
                    .await?
            }
            [name] if self.abort => return self.abort(&client, name, waiting).await,
            [name] if !name.contains('.') => self.in_place(&client, name, waiting).await.map(|()| vec![name.clone()])?,
            _ => return Err(Failure::usage("name one tenant").hint("repositories and several names need --recovery-key")),
        };
        let Some((cluster, waiting)) = self.to.as_ref().zip(waiting) else { return Ok(()) };
        let moved = move_to(&client, &restored, cluster, self.report, waiting).await;
        moved.map_err(|failure| failure.hint("the data is restored: go on with `roadstead move`"))?;
        until_settled(&client, &restored, &restored.iter().cloned().collect(), waiting).await
    }

    async fn abort(&self, client: &Client, name: &str, waiting: Option<Waiting>) -> Result<(), Failure> {
        let request = v1::AbortRestoreRequest { request_id: request_id(), tenant: name.to_owned(), dry_run: self.dry_run };
        send!(client, &format!("abort the restore of tenant/{name}"), backup, abort_restore, request)?;
        self.report.text(&format!("tenant/{name}: restore aborted{}\n", if self.dry_run { " (dry run)" } else { "" }));
        if let Some(waiting) = waiting {
            until_settled(client, &[name.to_owned()], &[name.to_owned()].into(), waiting).await?;
        }
        self.report.document(&serde_json::json!({"tenant": name}))
    }

    async fn in_place(&self, client: &Client, name: &str, waiting: Option<Waiting>) -> Result<(), Failure> {
        let tenant = client.tenant(name, false).await.map_err(Failure::from).map_err(|failure| match failure.exit {
            Exit::NotFound => failure.hint("--recovery-key restores a tenant that was purged, or belongs to another fleet"),
            _ => failure,
        })?;
        if let Some(cluster) = &self.to {
            check_target(client, name, cluster).await?;
        }
        let ((backup, doubts), dry_run) = (choose(client, &tenant, self.at).await?, self.dry_run || !self.accept_loss);
        let cluster = tenant.status.as_ref().and_then(|status| status.binding.as_ref()).map(|binding| &binding.cluster);
        let request = v1::RestoreTenantRequest {
            request_id: request_id(),
            tenant: tenant.name.clone(),
            backup: Some(backup.clone()),
            dry_run,
            i_know: self.i_know,
            to: self.to.clone().filter(|to| Some(to) != cluster).unwrap_or_default(),
        };
        let v1::RestoreTenantResponse { warnings, to, .. } = begin(client, request).await?;
        let (verb, dry) = (if dry_run { "would get" } else { "gets" }, if self.dry_run { " (dry run)" } else { "" });
        let v1::Backup { class, version, .. } = &backup;
        self.report.text(&format!("tenant/{name} {verb} {} with {class}@{version}, in place of all later writes{dry}\n", phrase(&backup)));
        let further = doubts.iter().filter(|doubt| !warnings.contains(doubt));
        warnings.iter().chain(further).for_each(|warning| print_note!("warning: tenant/{name}: {warning}"));
        warn_if_live(name, &backup);
        warn_of_newer_copy(&tenant, &backup);
        if let Some(namespace) = mark_of(&tenant).filter(|_| tenant.spec.as_ref().is_some_and(|spec| spec.version != *version)) {
            print_note!("warning: tenant/{name}: if its object in the namespace {namespace} names a version, it gets that version again");
        }
        if dry_run && !self.dry_run {
            return Err(Failure::failed("nothing was changed").hint(format!("to go on, add: --at {} --accept-loss", time(&backup))));
        }
        if let Some(waiting) = waiting {
            // The service begins the move at once, so the tenant must prove itself in the target.
            if to.is_empty() {
                follow(client, name, &backup, waiting).await?;
            } else {
                until_written(client, name, &backup, waiting).await?;
            }
            self.report.text(&format!("tenant/{name} is restored\n"));
        }
        self.report.document(&document(&backup))
    }
}

/// Until all replicas are upgraded, the service refuses `to`, and this command makes the move.
async fn begin(client: &Client, request: v1::RestoreTenantRequest) -> Result<v1::RestoreTenantResponse, Failure> {
    let what = format!("restore tenant/{}", request.tenant);
    let in_place =
        (!request.to.is_empty()).then(|| v1::RestoreTenantRequest { request_id: request_id(), to: String::new(), ..request.clone() });
    match (send!(client, &what, backup, restore_tenant, request).map_err(Failure::from), in_place) {
        (Err(failure), Some(request)) if failure.exit == Exit::Usage => Ok(send!(client, &what, backup, restore_tenant, request)?),
        (answer, _) => answer,
    }
}

/// Fails if the target would refuse the move after the restore. Other obstacles, such as a lost volume, may end with the restore.
async fn check_target(client: &Client, name: &str, cluster: &str) -> Result<(), Failure> {
    let (name, to) = (name.to_owned(), cluster.to_owned());
    let request = v1::MoveTenantRequest { request_id: request_id(), name, to, dry_run: true, ..Default::default() };
    let forecast = send!(client, "check the move", migration, move_tenant, request).ok().and_then(|answer| answer.forecast);
    let obstacle = forecast.into_iter().flat_map(|it| it.lacks).find(|why| is_obstacle_in(why, cluster));
    obstacle.map_or(Ok(()), |why| Err(Failure::failed(why).hint("nothing was changed: remove the cause, or restore without --to")))
}

/// The location of a bucket, or the absolute path of a folder.
fn location(text: &str) -> Result<String, String> {
    let is_bucket = text.split_once(':').is_some_and(|(kind, _)| !kind.contains('/'));
    let whole = if is_bucket { text.to_owned() } else { std::path::absolute(text).map_err(|it| it.to_string())?.display().to_string() };
    let kind = v1::BackupStoreSpec { location: whole.clone(), ..Default::default() };
    match store_problem(&kind) {
        Some(("location", problem)) => Err(problem.to_owned()),
        _ => Ok(whole),
    }
}

fn tenant_or_repository(text: &str) -> Result<String, String> {
    let last = text.trim().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    if tenant_of_repository(last).is_some() { Ok(last.to_owned()) } else { tenant_name(text) }
}
