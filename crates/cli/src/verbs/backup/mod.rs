//! `backup` and `get backups`. Further modules: `tenant` (its backups), `keys` (the recovery key), `verify`, `erase`, `restoring` (what all
//! restores share), `recovery` (restores that need the recovery key), `bucket` (looks into a store), `service_files` and
//! `service_schedule` (backups of the placement service), `found` (what a
//! store has of a tenant), `hostnames`, `forecast` and `gone` (tenants that only a store has), `restore`, `clone`.

mod tenant;
pub(crate) mod keys;
mod verify;
pub(super) mod erase;
mod restoring;
pub(super) mod recovery;
pub(super) mod bucket;
pub(super) mod service_files;
pub(super) mod service_schedule;
mod found;
mod other_stores;
mod hostnames;
mod forecast;
mod gone;
mod restore;
mod clone;

use clap::{Args, Subcommand};
use roadstead_api::v1;
use roadstead_api::v1::verdict::Result as Outcome;
use roadstead_api::v1::wait_tenants_request::Goal;
use roadstead_client::{Client, request_id, send};
use roadstead_wire::values::revision;

pub(super) use self::bucket::FILE_VARIABLES;
pub use self::clone::CloneTenant;
pub use self::restore::Restore;
use self::tenant::{READ_EVERY, backups_of, status_of, tenant_name};
use super::settling::verdicts;
use super::waiting::{WAIT_FLAGS, WaitFlags};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::backups::{document, phrase};
use crate::output::flags::Report;
use crate::output::listing::{Found, Listing, Style};

/// Arguments of `roadstead backup`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  roadstead backup acme --wait
  roadstead get backups acme
  roadstead backup verify acme
  roadstead backup key recovery.key

The tenant or its class needs the field `backup`. `roadstead admin backup` saves the placement service instead."
)]
pub struct Backup {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Tenant: NAME or tenant/NAME.
    #[arg(required = true, value_parser = tenant_name)]
    tenant: Option<String>,
    /// Check the request, but change nothing.
    #[arg(long, conflicts_with = WAIT_FLAGS)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    report: Report,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Restore the newest backups into scratch volumes, and compare the files with their hashes.
    Verify(Box<verify::Verify>),
    #[command(flatten)]
    Keys(keys::KeyVerb),
}

impl Backup {
    /// # Errors
    /// The tenant cannot be backed up at present, its backup fails, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        match self.verb {
            Some(Verb::Verify(verb)) => return verb.run().await,
            Some(Verb::Keys(verb)) => return verb.run().await,
            None => {}
        }
        let (client, name) = (self.connection.connect()?, self.tenant.unwrap_or_default());
        let request = v1::CreateBackupRequest { request_id: request_id(), tenant: name.clone(), dry_run: self.dry_run };
        let requested = send!(client, &format!("back up tenant/{name}"), backup, create_backup, request)?.revision;
        self.report.text(&format!("tenant/{name}: backup requested{}\n", if self.dry_run { " (dry run)" } else { "" }));
        let Some(waiting) = self.waiting.begin(&self.connection) else { return self.report.document(&serde_json::json!({"tenant": name})) };
        let answers = |at: Option<v1::Revision>| at.as_ref().and_then(revision) >= requested.as_ref().and_then(revision);
        loop {
            let all = verdicts(&client, std::slice::from_ref(&name), (Goal::BackedUp, requested), tokio::time::Instant::now()).await?;
            let (verdict, status) = (all.and_then(|mut all| all.remove(&name)), status_of(&client.tenant(&name, false).await?));
            let (result, why) = match verdict {
                Some(verdict) => (verdict.result(), verdict.message),
                // An older service has no verdicts.
                None if answers(status.error_revision) => (Outcome::Failed, status.error),
                None if status.newest.as_ref().is_some_and(|newest| answers(newest.revision)) => (Outcome::Reached, String::new()),
                None => (Outcome::Waiting, "the backup is not complete".to_owned()),
            };
            if result == Outcome::Failed {
                return Err(Failure::failed(format!("the backup of tenant/{name} has failed: {why}")));
            }
            if let Some(made) = status.newest.filter(|_| result == Outcome::Reached) {
                self.report.text(&format!("tenant/{name} has {}\n", phrase(&made)));
                return self.report.document(&document(&made));
            }
            waiting.check(&why, &format!("the request stays; see `roadstead describe tenant {name}`"))?;
            tokio::time::sleep(READ_EVERY).await;
        }
    }
}

pub(super) async fn list(client: &Client, names: &[String], style: Style) -> Result<Listing, Failure> {
    let [name] = names else {
        return Err(Failure::usage("name one tenant, as in `roadstead get backups acme`")
            .hint("`roadstead get tenants -o wide` has the newest of each"));
    };
    Found::all(backups_of(client, name).await?).listing(style, |all| style.documents(all, document, false))
}
