//! `restore`: gives one tenant the data of a backup.

use clap::Args;
use roadstead_api::v1;
use roadstead_api::v1::RestoreStage as Stage;
use roadstead_client::{Client, request_id, send};

use super::{READ_EVERY, backups_of, status_of, tenant_name};
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::backups::{document, phrase, time};
use crate::output::flags::Report;
use crate::output::print_note;
use crate::verbs::settling::until_settled;
use crate::verbs::waiting::{WAIT_FLAGS, WaitFlags, Waiting};

/// Arguments of `roadstead restore`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead restore acme --dry-run              # what would be lost
  roadstead restore acme --accept-loss --watch
  roadstead restore acme --at 2027-01-31T12:00:00Z --accept-loss
  roadstead restore acme --abort

The backup is read before the tenant stops. The replaced data stays for a week, as a backup that --at restores by its
exact time. `roadstead admin restore` restores the placement service instead.")]
pub struct Restore {
    /// Tenant: NAME or tenant/NAME.
    #[arg(value_parser = tenant_name)]
    tenant: String,
    /// Use the last backup that began at or before this time (RFC 3339), instead of the newest.
    #[arg(long, value_name = "TIME")]
    at: Option<jiff::Timestamp>,
    /// Give up what the tenant has written since the backup.
    #[arg(long)]
    accept_loss: bool,
    /// End a restore that has not begun to write. The tenant goes on with its data.
    #[arg(long, conflicts_with_all = ["at", "accept_loss", WAIT_FLAGS])]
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
        let (client, name) = (self.connection.connect()?, &self.tenant);
        let (what, dry) = (format!("restore tenant/{name}"), if self.dry_run { " (dry run)" } else { "" });
        if self.abort {
            let request = v1::AbortRestoreRequest { request_id: request_id(), tenant: name.clone(), dry_run: self.dry_run };
            send!(client, &what, backup, abort_restore, request)?;
            self.report.text(&format!("tenant/{name}: restore aborted{dry}\n"));
            return self.report.document(&serde_json::json!({"tenant": name}));
        }
        let (backup, dry_run) = (self.choose(&client).await?, self.dry_run || !self.accept_loss);
        let request = v1::RestoreTenantRequest { request_id: request_id(), tenant: name.clone(), backup: Some(backup.clone()), dry_run };
        send!(client, &what, backup, restore_tenant, request)?;
        let verb = if dry_run { "would get" } else { "gets" };
        self.report.text(&format!(
            "tenant/{name} {verb} {} with {}@{}, in place of all later writes{dry}\n",
            phrase(&backup),
            backup.class,
            backup.version
        ));
        if backup.consistency() == v1::BackupConsistency::Live {
            print_note!("warning: its files may have changed while they were read: check its databases afterwards");
        }
        if dry_run && !self.dry_run {
            return Err(Failure::failed("nothing was changed")
                .hint(format!("to go on: roadstead restore {name} --at {} --accept-loss", time(&backup))));
        }
        if let Some(waiting) = self.waiting.begin(&self.connection) {
            follow(&client, name, &backup, waiting).await?;
            self.report.text(&format!("tenant/{name} is restored\n"));
        }
        self.report.document(&document(&backup))
    }

    async fn choose(&self, client: &Client) -> Result<v1::Backup, Failure> {
        let name = &self.tenant;
        let found = match self.at.map(|at| (at.as_second(), at.subsec_nanosecond())) {
            None => {
                let status = status_of(&client.tenant(name, false).await?);
                status.restore.filter(is_open).and_then(|open| open.backup).or(status.newest)
            }
            Some(at) => {
                let (all, began) = (backups_of(client, name).await?, |it: &v1::Backup| it.time.map(|time| (time.seconds, time.nanos)));
                let earlier = all.iter().rfind(|it| began(it) < Some(at) && it.cause() != v1::BackupCause::Replaced);
                all.iter().find(|it| began(it) == Some(at)).or(earlier).cloned()
            }
        };
        found.ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("tenant/{name} has no such backup")).hint(format!("see `roadstead get backups {name}`"))
        })
    }
}

pub(super) fn is_open(restore: &v1::Restore) -> bool {
    matches!(restore.stage(), Stage::Check | Stage::Save | Stage::Write)
}

/// Fails if the restore was aborted, or cannot write.
pub(super) fn check(name: &str, restore: &v1::Restore) -> Result<(), Failure> {
    let next = if is_open(restore) {
        "the tenant stays stopped, and its agent tries again: remove the cause, or restore another backup"
    } else {
        "its data is unchanged"
    };
    if restore.error.is_empty() {
        Ok(())
    } else {
        Err(Failure::failed(format!("tenant/{name} is not restored: {}", restore.error)).hint(next))
    }
}

async fn follow(client: &Client, name: &str, backup: &v1::Backup, waiting: Waiting) -> Result<(), Failure> {
    let mut printed = "";
    loop {
        let status = status_of(&client.tenant(name, false).await?);
        let restore = status.restore.filter(|it| it.backup.as_ref() == Some(backup));
        let restore = restore.ok_or_else(|| Failure::failed(format!("another request has replaced the restore of tenant/{name}")))?;
        check(name, &restore)?;
        let state = match restore.stage() {
            Stage::Done => return until_settled(client, &[name.to_owned()], &[name.to_owned()].into(), waiting).await,
            _ if !status.locked_out.is_empty() => "waiting for `roadstead backup unlock`",
            Stage::Check => "checking the backup",
            Stage::Save => "stopping the tenant, and saving its present data",
            Stage::Write | Stage::Aborted | Stage::Unspecified => "writing the backup",
        };
        if std::mem::replace(&mut printed, state) != state {
            print_note!("tenant/{name}: {state}");
        }
        waiting.check(state, &format!("the restore goes on; see `roadstead describe tenant {name}`"))?;
        tokio::time::sleep(READ_EVERY).await;
    }
}
