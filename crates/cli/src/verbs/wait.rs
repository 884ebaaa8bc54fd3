//! `wait`: waits for work that another command has begun, as that command's `--wait` would.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, ValueEnum};
use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_documents::document::Kind;

use super::capacity::orders;
use super::delete::Released;
use super::kinds::{Readable, Target, Word, targets};
use super::moves::follow::{Goal, follow_named};
use super::moves::{drain, drains};
use super::settling::{outlast_starts, should_stop, until_settled_as_is, until_unfenced};
use super::waiting::Waiting;
use super::{plans, rollout};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Report;
use crate::output::{Format, out, print_note, status};

/// Pause between two reads of a cluster or an order.
const READ_EVERY: Duration = Duration::from_millis(500);
/// Time limit of each call with `--timeout 0s`.
const TIME_FOR_ONE_CHECK: Duration = Duration::from_secs(10);

/// Arguments of `roadstead wait`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead wait tenant acme globex          # as their documents say
  roadstead wait tenant acme --for deleted
  roadstead wait cluster eu-1 --timeout 5m   # until its agent reports room
  roadstead wait migration/acme rollout/shop --watch

Exit codes: 0 if the condition holds, 1 as soon as it cannot hold without another command, 3 if an
object does not exist (except with --for deleted), 5 after --timeout; 0s checks once. The command
changes nothing.")]
pub struct Wait {
    /// Kind (tenant, cluster, migration, drain, plan, rollout, order) and names, or KIND/NAME.
    #[arg(required = true, value_name = "KIND NAME", value_parser = Word::Readable, hide_possible_values = true)]
    what: Vec<String>,
    /// What to wait for. If omitted: a tenant's desired state; ready for clusters and orders; otherwise done.
    #[arg(long = "for", value_name = "CONDITION", ignore_case = true)]
    condition: Option<Condition>,
    /// Show the progress, and have no time limit.
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Condition {
    /// A tenant runs without trouble; a cluster or an order has capacity; a held migration can be switched.
    #[value(aliases = ["running", "condition=ready"])]
    Ready,
    /// A tenant is hibernated or archived.
    #[value(alias = "hibernated")]
    Stopped,
    /// A deleted tenant is stopped; a purged tenant is removed.
    #[value(alias = "delete")]
    Deleted,
    /// A migration, drain, plan or roll-out has done its work.
    #[value(aliases = ["complete", "condition=complete"])]
    Done,
}

/// The conditions that objects of a kind can meet.
fn conditions(kind: Readable) -> &'static [Condition] {
    match kind {
        Readable::Document(Kind::Tenant) => &[Condition::Ready, Condition::Stopped, Condition::Deleted],
        Readable::Document(Kind::Cluster) | Readable::Order => &[Condition::Ready],
        Readable::Migration => &[Condition::Done, Condition::Ready],
        Readable::Drain | Readable::Plan | Readable::Rollout => &[Condition::Done],
        Readable::Document(_)
        | Readable::Backup
        | Readable::Spare
        | Readable::Route
        | Readable::Secret
        | Readable::Candidate
        | Readable::Headroom
        | Readable::Forecast
        | Readable::Spend
        | Readable::Usage => &[],
    }
}

impl Wait {
    /// # Errors
    /// An object does not exist or cannot meet the condition, or the time limit is over.
    pub async fn run(mut self) -> Result<(), Failure> {
        let targets = targets(&self.what)?;
        targets.iter().try_for_each(|target| self.check(target))?;
        let waiting = if self.watch { Waiting::WATCH } else { Waiting::within(self.connection.timeout) };
        if self.connection.timeout.is_zero() {
            self.connection.timeout = TIME_FOR_ONE_CHECK;
        }
        let client = self.connection.connect()?;
        for group in targets.chunk_by(|a, b| a.kind == b.kind) {
            let names: Vec<String> = group.iter().filter_map(|target| target.name.clone()).collect();
            match group[0].kind {
                Readable::Document(Kind::Tenant) => self.tenants(&client, &names, waiting).await?,
                Readable::Migration => {
                    let goal = if self.condition == Some(Condition::Ready) { Goal::Ready } else { Goal::Moved };
                    follow_named(&client, &names, goal, Report::default(), waiting).await?;
                }
                kind => {
                    for name in &names {
                        one(&client, kind, name, waiting).await?;
                    }
                }
            }
        }
        Ok(())
    }

    fn check(&self, target: &Target) -> Result<(), Failure> {
        let (plural, possible) = (target.kind.plural(), conditions(target.kind));
        if possible.is_empty() {
            return Err(Failure::usage(format!("there is nothing to wait for in {plural}"))
                .hint("wait for a tenant, cluster, migration, drain, plan, rollout or order"));
        }
        if self.condition.is_some_and(|condition| !possible.contains(&condition)) {
            let words: Vec<String> = possible.iter().filter_map(ValueEnum::to_possible_value).map(|it| it.get_name().to_owned()).collect();
            return Err(Failure::usage(format!("for {plural}, --for accepts only: {}", words.join(", "))));
        }
        target.required_name().map(drop)
    }

    async fn tenants(&self, client: &Client, names: &[String], waiting: Waiting) -> Result<(), Failure> {
        if self.condition == Some(Condition::Deleted) {
            until_unfenced(client, waiting).await?;
            return Released::of(names).wait(client, waiting).await;
        }
        let mut tenants = Vec::new();
        for name in names {
            let tenant = client.tenant(name, false).await?;
            let condition = self.condition.filter(|_| status::deletion(&tenant).is_none());
            let (message, verb) = match (condition, should_stop(&tenant)) {
                (Some(Condition::Ready), true) => ("is set to be stopped, so it does not become ready", "wake"),
                (Some(Condition::Stopped), false) => ("is set to run, so it does not stop", "hibernate"),
                _ => {
                    tenants.push(tenant);
                    continue;
                }
            };
            return Err(Failure::failed(format!("tenant/{name} {message}")).hint(format!("`roadstead {verb} {name}` changes that")));
        }
        outlast_starts(client, &tenants, &BTreeSet::new(), waiting).await;
        // The wait follows the stored spec, which another command may have changed during the pause above.
        for tenant in tenants.iter().filter(|tenant| should_stop(tenant)) {
            if !should_stop(&client.tenant(&tenant.name, false).await?) {
                return Err(Failure::failed(format!("tenant/{} was woken during the wait", tenant.name)));
            }
        }
        until_settled_as_is(client, names, &BTreeSet::new(), waiting).await
    }
}

async fn one(client: &Client, kind: Readable, name: &str, waiting: Waiting) -> Result<(), Failure> {
    if matches!(kind, Readable::Order | Readable::Drain) {
        until_unfenced(client, waiting).await?;
    }
    match kind {
        Readable::Drain => drain::until_empty(client, drains::read_begun(client, name).await?, Report::default(), waiting).await,
        Readable::Plan => plans::until_done(client, name, Format::Table, waiting, false).await,
        Readable::Rollout => rollout::follow::until_holds(client, name, Format::Table, waiting).await,
        Readable::Order => poll(waiting, &format!("order {name}"), async || order_state(client, name).await).await,
        _ => poll(waiting, &format!("cluster {name}"), async || Ok(cluster_state(&client.cluster(name, false).await?))).await,
    }
}

/// Reads an object until it is ready. `read` returns whether it is, and a sentence about its state.
async fn poll(waiting: Waiting, object: &str, read: impl AsyncFn() -> Result<(bool, String), Failure>) -> Result<(), Failure> {
    let mut printed = String::new();
    loop {
        let (is_ready, state) = read().await?;
        if is_ready {
            out(&format!("{state}\n"));
            return Ok(());
        }
        waiting.check(&state, &format!("`roadstead describe {object}` shows details; to wait longer, add --timeout"))?;
        if waiting.is_watch() && printed != state {
            print_note!("{state}");
        }
        printed = state;
        tokio::time::sleep(READ_EVERY).await;
    }
}

fn cluster_state(cluster: &v1::Cluster) -> (bool, String) {
    let status = cluster.status.clone().unwrap_or_default();
    let lack = if !status.has_agent {
        "; no agent has reported"
    } else if status::is_unheard(&status) {
        "; its agent has not reported to the present leader"
    } else {
        ""
    };
    let is_ready = lack.is_empty() && !status.silent && !status.fenced && !status.no_capacity;
    // A new cluster often stays cordoned until it has joined and was checked, so a cordon must not hold the wait up.
    if is_ready && status.state() != v1::ClusterState::Active {
        print_note!("warning: cluster/{} takes no new tenants at present", cluster.name);
    }
    (is_ready, format!("cluster/{} is {}{lack}", cluster.name, status::state_column(&status)))
}

async fn order_state(client: &Client, name: &str) -> Result<(bool, String), Failure> {
    let mut found = orders::read(client, &[name.to_owned()], false).await?;
    let order = found.missing.pop().map_or_else(|| Ok(found.items.pop().unwrap_or_default()), Err)?;
    match order.stage() {
        v1::OrderStage::Released | v1::OrderStage::Lost | v1::OrderStage::Found => Err(Failure::failed(orders::sentence(&order))),
        v1::OrderStage::Ready => {
            let (is_ready, state) = cluster_state(&client.cluster(&order.name, false).await?);
            Ok((is_ready, if is_ready { orders::sentence(&order) } else { state }))
        }
        v1::OrderStage::Unspecified | v1::OrderStage::Ordered => Ok((false, orders::sentence(&order))),
    }
}
