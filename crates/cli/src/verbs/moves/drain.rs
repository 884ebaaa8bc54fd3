//! `drain`: moves all tenants out of a cluster.

use std::time::{Duration, Instant};

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_documents::document::Kind;
use roadstead_documents::quantity::{Span, duration_from_wire, duration_to_wire};
use roadstead_wire::cluster::orphan_warning;

use super::follow::Display;
use super::ways::{self, Way};
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::{out, print_note};
use crate::verbs::kinds::one_of_kind;

/// How often `--watch` reads the cluster. The server examines every tenant each time.
const READ_EVERY: Duration = Duration::from_secs(2);
/// The maximum number of tenants that are listed with the reason why they cannot move.
const MAX_LISTED: usize = 50;

/// Arguments of `roadstead drain`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead drain eu-1 --dry-run     # which tenants cannot move, and why
  roadstead drain eu-1 --watch
  roadstead drain eu-1 --volumes hand-over   # copies no data
  roadstead drain eu-1 --soak 1h     # deletes the old volumes sooner
  roadstead drain eu-1 --stop        # begins no further move
  roadstead drain eu-1               # continues
  roadstead uncordon eu-1            # ends the drain

The tenants move within the policy's limits for moves at once. If they fit nowhere, a pool rents room.
Until the drain ends, the cluster takes no new tenants. If you interrupt --watch, the drain goes on.
With --watch or --wait, exit code 0 means that the cluster is empty, and 1 that tenants or orphans stay.")]
pub struct Drain {
    /// Cluster: NAME, cluster NAME or cluster/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME")]
    cluster: Vec<String>,
    /// Show which tenants can move, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Whether the volumes are copied, or handed over to clusters that reach their storage; if omitted, as before, or chosen for each volume.
    #[arg(long, value_name = "WAY", conflicts_with = "stop")]
    volumes: Option<Way>,
    /// How long the old volumes are kept; if omitted, as before, or 24h, or for a rented cluster its pool's homeSoak.
    #[arg(long, value_name = "DURATION", value_parser = Span::parse, conflicts_with = "stop")]
    soak: Option<Span>,
    /// Begin no further move. Migrations in progress go on.
    #[arg(long, conflicts_with_all = ["dry_run", "watch", "wait"])]
    stop: bool,
    /// For pipelines: fail if the drain is stopped, instead of continuing it.
    #[arg(long, conflicts_with_all = ["dry_run", "stop"])]
    keep_stopped: bool,
    /// Show progress bars until every tenant that can move has left the cluster.
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,
    /// Like --watch, but print each stage, and give up after --timeout.
    #[arg(long, conflicts_with_all = ["dry_run", "watch"])]
    wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Drain {
    /// Begins, continues or stops a drain.
    ///
    /// # Errors
    /// The cluster does not exist, the server refuses the change, the drain is stopped, or `--watch` ends while tenants still run in the
    /// cluster.
    pub async fn run(self) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Cluster, &self.cluster)?;
        let (client, begun) = (self.connection.connect()?, Instant::now());
        if self.stop {
            self.change(&client, &name).await?;
            out(&format!("the drain of cluster/{name} is stopped; migrations in progress continue\n"));
            out(&format!("`roadstead migration abort TENANT` ends one of them; `roadstead drain {name}` continues the drain\n"));
            return Ok(());
        }
        let forecast = read(&client, &name, self.volumes).await?;
        out(&summary(&forecast));
        if forecast.without_copy > 0 {
            out(&format!("  {} go to a cluster that reaches their storage, and hand their volumes over\n", forecast.without_copy));
        }
        out(&stuck(&forecast));
        out(&renting(&forecast));
        out(&window_wait(&forecast));
        out(&rent(&forecast, self.soak));
        for warning in &forecast.warnings {
            print_note!("warning: {warning}");
        }
        if self.dry_run {
            out("the agents check each move when it begins; `roadstead move TENANT --dry-run` runs their checks now\n");
            return Ok(());
        }
        // An older server ignores `keep_stopped`, so no request is sent if the stop is known already.
        let drain = if forecast.stopped && self.keep_stopped { forecast.clone() } else { self.change(&client, &name).await? };
        if drain.stopped {
            return Err(stopped(&name));
        }
        if forecast.stopped {
            print_note!(
                "warning: the drain was stopped, and continues now; with --keep-stopped, this command leaves a stopped drain alone"
            );
        }
        if self.soak.is_some() && drain.soak.is_none() {
            print_note!("warning: the service is too old for --soak, and keeps the old volumes for 24h");
        }
        out(&format!("cluster/{name} is being drained\n"));
        if self.watch || self.wait {
            return watch(&client, &name, forecast, self.wait.then(|| begun + self.connection.timeout)).await;
        }
        Ok(())
    }

    async fn change(&self, client: &Client, name: &str) -> Result<v1::Drain, Failure> {
        let request = v1::DrainClusterRequest {
            request_id: request_id(),
            name: name.to_owned(),
            stop: self.stop,
            volumes: ways::to_wire(self.volumes),
            soak: self.soak.map(duration_to_wire),
            keep_stopped: self.keep_stopped,
        };
        let answer = send!(client, &format!("drain cluster/{name}"), migration, drain_cluster, request)?;
        Ok(answer.drain.unwrap_or_default())
    }
}

fn stopped(name: &str) -> Failure {
    Failure::failed(format!("the drain of cluster/{name} is stopped")).hint(format!("continue it with `roadstead drain {name}`"))
}

async fn read(client: &Client, name: &str, way: Option<Way>) -> Result<v1::Drain, Failure> {
    let request = v1::GetDrainRequest { name: name.to_owned(), volumes: ways::to_wire(way) };
    let answer = send!(client, &format!("read the tenants of cluster/{name}"), migration, get_drain, request)?;
    Ok(answer.drain.unwrap_or_default())
}

/// Draws progress bars until no tenant is left that can move. Fails if any tenant still runs in the cluster. `shown` was printed before.
async fn watch(client: &Client, name: &str, mut shown: v1::Drain, deadline: Option<Instant>) -> Result<(), Failure> {
    let mut display = Display::new(deadline.is_none(), false);
    let closed_windows = |drain: &v1::Drain| drain.window_wait.as_ref().map(|wait| wait.windows.clone());
    loop {
        let drain = read(client, name, None).await?;
        let migrations = client.migrations(name, false).await?;
        // The drain also waits for tenants that were on their way into the cluster.
        let is_shown =
            |it: &v1::Migration| it.source == name || !matches!(it.stage(), v1::MigrationStage::Soak | v1::MigrationStage::Cleanup);
        let migrations: Vec<v1::Migration> = migrations.into_iter().filter(is_shown).collect();
        display.show(&migrations, summary(&drain).trim_end());
        if closed_windows(&drain) != closed_windows(&shown) {
            display.print(&window_wait(&drain));
        }
        if drain.renting != shown.renting {
            display.print(&renting(&drain));
        }
        let awaited = drain.movable + drain.moving + drain.stopping + u32::from(drain.restoring);
        if awaited == 0 || drain.stopped || drain.start_time.is_none() {
            display.finish();
            out(&summary(&drain));
            out(&stuck(&drain));
            for moved in migrations.iter().filter(|it| it.in_trouble && it.stage() == v1::MigrationStage::Soak).take(MAX_LISTED) {
                print_note!("warning: tenant/{} has moved to {}, but {}", moved.tenant, moved.target, moved.waits_for);
            }
            if drain.stuck + awaited == 0 {
                let moved =
                    migrations.iter().filter(|it| it.stage() == v1::MigrationStage::Soak).map(|it| (it.tenant.clone(), it.source.clone()));
                super::recovery::check_moved_run(client, moved.collect()).await?;
                if drain.moved > 0 {
                    print_note!("next: keep its machines until `roadstead delete cluster {name}` succeeds; a tenant that fails may return");
                }
                return orphan_warning(name, drain.orphans).map_or(Ok(()), |warning| Err(Failure::failed(warning)));
            }
            let hint = if drain.stopped {
                format!("the drain is stopped; continue it with `roadstead drain {name} --watch`")
            } else {
                format!("remove the causes, then run `roadstead drain {name} --watch` again")
            };
            return Err(Failure::failed(format!("tenants still run in cluster/{name}")).hint(hint));
        }
        if deadline.is_some_and(|deadline| Instant::now() > deadline) {
            let stops =
                if drain.stopping > 0 { "; `roadstead get tenants --phase releasing -o wide` shows what deletions wait for" } else { "" };
            let hint = format!("the drain goes on; follow it with `roadstead drain {name} --watch`{stops}");
            return Err(Failure::new(Exit::Unavailable, format!("the time is up; {}", summary(&drain).trim_end())).hint(hint));
        }
        shown = drain;
        tokio::time::sleep(READ_EVERY).await;
    }
}

/// How many tenants are left, in one line.
fn summary(drain: &v1::Drain) -> String {
    let counts = [
        (drain.movable.saturating_sub(drain.awaiting_room), "can move"),
        (drain.awaiting_room, "wait for rented room"),
        (drain.moving, "move"),
        (drain.stuck, "cannot move"),
        (drain.orphans, "are orphans"),
        (drain.moved, "have moved and keep their old volumes here"),
        (drain.stopping, "are deleted and not reported as stopped yet"),
        (drain.deleted.saturating_sub(drain.stopping), "are deleted and keep their volumes here"),
    ];
    let parts: Vec<String> = counts.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")).collect();
    let tenants = if parts.is_empty() { "no tenants".to_owned() } else { format!("tenants: {}", parts.join(", ")) };
    let doubt = if drain.restoring { " in the restored backup; `roadstead admin status` lists the missing reports" } else { "" };
    format!("cluster/{}: {tenants}{doubt}\n", drain.cluster)
}

/// What is rented for tenants that fit nowhere, or why not.
fn renting(drain: &v1::Drain) -> String {
    drain.renting.iter().map(|note| format!("  {note}\n")).collect()
}

/// How long a rented cluster is still billed, in one line; empty for other clusters. `soak` is the soak time that the command names.
fn rent(drain: &v1::Drain, soak: Option<Span>) -> String {
    let Some(soak) = soak.or(drain.soak.as_ref().map(duration_from_wire)).filter(|_| drain.rented) else { return String::new() };
    let deleted = if drain.deleted > 0 { ", and until the volumes of deleted tenants are gone" } else { "" };
    format!("  the cluster is rented, and is billed until the soak time ({soak}) of its last tenant has ended{deleted}\n")
}

/// The maintenance windows that tenants wait for, in one line; empty if no tenant waits.
fn window_wait(drain: &v1::Drain) -> String {
    let Some(v1::WindowWait { tenants, windows, opens_in }) = &drain.window_wait else { return String::new() };
    let waiting = if *tenants == 1 { "1 tenant waits".to_owned() } else { format!("{tenants} tenants wait") };
    match opens_in.as_ref().map(duration_from_wire) {
        Some(time) => format!("  {waiting} for maintenance windows; the next opens in {time}: {windows}\n"),
        None => format!("  {waiting} for maintenance windows that are never open together: {windows}; change one of them\n"),
    }
}

/// The tenants that cannot move, with the reasons.
fn stuck(drain: &v1::Drain) -> String {
    let listed = drain.stuck_tenants.iter().take(MAX_LISTED);
    let mut text: String = listed.map(|stuck| format!("  tenant/{} cannot move: {}\n", stuck.tenant, stuck.why)).collect();
    let more = (drain.stuck as usize).saturating_sub(MAX_LISTED);
    if more > 0 {
        text.push_str(&format!("  and {more} more\n"));
    }
    text
}
