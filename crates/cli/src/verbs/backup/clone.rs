//! `clone`: a new tenant with the data of another tenant's backup.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{request_id, send};
use roadstead_controllers::bridge::object::unmarked;

use super::restoring::{choose, follow, warn_if_live};
use super::tenant::{status_of, tenant_name};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::backups::{document, phrase};
use crate::output::flags::Report;
use crate::output::print_note;
use crate::verbs::waiting::{WAIT_FLAGS, WaitFlags};

/// Arguments of `roadstead clone`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead backup acme --watch && roadstead clone acme acme-test --watch
  roadstead clone acme case-17 --at 2027-01-31T12:00:00Z
  roadstead clone acme staging --hostname staging.example.com --egress

The clone has the original's owner, values, constraints and secrets, and the class version of the backup. Only clusters
that enforce NetworkPolicies keep it from sending mail or reaching the original's outside services.")]
pub struct CloneTenant {
    /// The original: NAME or tenant/NAME.
    #[arg(value_parser = tenant_name)]
    tenant: String,
    /// Name of the clone.
    #[arg(value_parser = tenant_name)]
    new: String,
    /// Use the last backup that began at or before this time (RFC 3339), instead of the newest.
    #[arg(long, value_name = "TIME")]
    at: Option<jiff::Timestamp>,
    /// A hostname for the clone; repeatable.
    #[arg(long)]
    hostname: Vec<String>,
    /// Allow the egress of the class.
    #[arg(long)]
    egress: bool,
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

impl CloneTenant {
    /// # Errors
    /// There is no such backup, the name is taken, the restore fails, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let (client, name, dry_run) = (self.connection.connect()?, &self.new, self.dry_run);
        let original = client.tenant(&self.tenant, false).await?;
        let (backup, _) = choose(&client, &original, self.at).await?;
        // A repeated command follows the clone that it has begun.
        let known = client.tenant(name, false).await.map(|clone| status_of(&clone)).unwrap_or_default();
        if known.origin != Some(original.uid) || known.restore.and_then(|it| it.backup).as_ref() != Some(&backup) {
            let spec = original.spec.map(|spec| v1::TenantSpec {
                hostnames: self.hostname,
                deny_egress: !self.egress,
                deletion_protection: false,
                desired: v1::Desired::Running.into(),
                ..unmarked(spec)
            });
            let (tenant, original, backup) = (name.clone(), original.name, Some(backup.clone()));
            let allow_egress = Some(self.egress);
            let request = v1::CloneTenantRequest {
                request_id: request_id(),
                tenant,
                dry_run,
                spec,
                backup,
                original,
                allow_egress,
                ..Default::default()
            };
            let answer = send!(client, &format!("clone tenant/{}", self.tenant), backup, clone_tenant, request)?;
            answer.warnings.iter().for_each(|warning| print_note!("warning: tenant/{name}: {warning}"));
        }
        self.report.text(&format!("tenant/{name} created from {}{}\n", phrase(&backup), if dry_run { " (dry run)" } else { "" }));
        warn_if_live(name, &backup);
        if let Some(waiting) = self.waiting.begin(&self.connection) {
            follow(&client, name, &backup, waiting).await?;
            self.report.text(&format!("tenant/{name} is ready\n"));
        }
        self.report.document(&document(&backup))
    }
}
