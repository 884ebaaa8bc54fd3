//! `export dns`: keeps the DNS records of all tenants up to date, as objects for external-dns.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use clap::Args;
use roadstead_controllers::dns::plan::{Left, Zone, change_line, object_name};
use roadstead_controllers::dns::writer::Writer;
use roadstead_documents::tenant::checked_name;
use tokio::time::{Instant, timeout_at};

use crate::connection::{Connection, Management, parse_span, unattended};
use crate::failure::{BatchResult, Failure};
use crate::output::{out, print_note};

/// Changes within this time are written together.
const BATCH_WINDOW: Duration = Duration::from_secs(1);
/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(5);
/// How often everything is read again, which takes up renewed certificates.
const REREAD_EVERY: Duration = Duration::from_secs(600);
/// A DNS name has at most 253 characters, and a tenant's name 63.
const MAX_ZONE_CHARS: usize = 253 - 64;

/// Arguments of `roadstead export dns`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead export dns --zone tenants.example.com --once --dry-run
  roadstead export dns --zone tenants.example.com --kube-context hub

Each hostname gets a DNSEndpoint with the address of its tenant's cluster, and so does TENANT.ZONE. Records go
with their tenant. Nothing changes while the service does not answer, or waits for clusters after a restore.
Required rights, and a Deployment: deploy/kubernetes/dns.yaml.")]
pub struct Dns {
    /// Domain of the tenants' stable names. Use it for nothing else.
    #[arg(long, value_name = "DOMAIN", value_parser = domain)]
    zone: String,
    /// Namespace for the objects. It must exist.
    #[arg(short, long, default_value = "roadstead-dns")]
    namespace: String,
    /// How long resolvers may keep a record.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_span)]
    ttl: Duration,
    /// Write the objects once, then exit.
    #[arg(long)]
    once: bool,
    /// Print what would change, but change nothing.
    #[arg(long, requires = "once")]
    dry_run: bool,
    #[command(flatten)]
    management: Management,
    #[command(flatten)]
    connection: Connection,
}

fn domain(text: &str) -> Result<String, String> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_valid = name.len() <= MAX_ZONE_CHARS && name.split('.').all(|label| checked_name(label).is_ok());
    is_valid.then_some(name).ok_or_else(|| format!("write a domain with at most {MAX_ZONE_CHARS} characters, as in tenants.example.com"))
}

impl Dns {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let kube = self.management.connect().await?;
        if self.once {
            return self.round(&mut self.begin(&kube).await?, &mut BTreeSet::new()).await;
        }
        // A wrong context fails at once.
        self.connection.connect()?;
        tokio::select! {
            never = self.keep(&kube) => match never {},
            _ = tokio::signal::ctrl_c() => Ok(()),
            () = crate::signals::terminated() => Ok(()),
        }
    }

    async fn begin(&self, kube: &kube::Client) -> Result<Writer, Failure> {
        let service = unattended(&self.connection.resolve()?, self.connection.timeout)?;
        let zone = Zone { name: self.zone.clone(), ttl_s: self.ttl.as_secs().max(1) };
        Ok(Writer::begin(&service, kube.clone(), &self.namespace, zone).await?)
    }

    async fn keep(&self, kube: &kube::Client) -> Infallible {
        let mut reported = BTreeSet::new();
        loop {
            if let Err(failure) = self.follow(kube, &mut reported).await {
                print_note!("error: {failure}");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn follow(&self, kube: &kube::Client, reported: &mut BTreeSet<(Left, String)>) -> Result<(), Failure> {
        let (mut writer, end) = (self.begin(kube).await?, Instant::now() + REREAD_EVERY);
        while Instant::now() < end {
            self.round(&mut writer, reported).await?;
            let mut until = end;
            while let Ok(change) = timeout_at(until, writer.next_change()).await {
                change?;
                until = until.min(Instant::now() + BATCH_WINDOW);
            }
        }
        Ok(())
    }

    /// Prints each change. A name that is left as it is gets a warning, unless it is in `reported`.
    async fn round(&self, writer: &mut Writer, reported: &mut BTreeSet<(Left, String)>) -> Result<(), Failure> {
        let plan = writer.plan();
        for (why, name) in plan.left.difference(reported) {
            let why = match why {
                Left::Reserved => "gets no record, because the zone is only for the tenants' stable names",
                Left::NoAddress => "is not changed, because its cluster has reported no address: see `roadstead get routes`",
                Left::OfOtherHistory => &format!(
                    "is kept, although the restored or new service does not know its route, or --zone has changed. If it is no longer needed, delete dnsendpoint/{}",
                    object_name(name)
                ),
            };
            print_note!("warning: {name} {why}");
        }
        *reported = plan.left;
        if self.once && plan.changes.is_empty() {
            out("no record needs a change\n");
        }
        if self.dry_run {
            plan.changes.iter().for_each(|(name, records)| out(&format!("{} (dry run)\n", change_line(name, records.as_ref()))));
            return Ok(());
        }
        let (mut several, results) = (BatchResult::default(), writer.carry_out(plan.changes).await);
        for result in results {
            several.add(result.map(|line| out(&format!("{line}\n"))).map_err(Failure::from))?;
        }
        several.finish()
    }
}
