//! The commands that make plans. They store the plan and show it; none of them moves a tenant.

use clap::Args;
use roadstead_api::v1;
use roadstead_documents::document::Kind;
use roadstead_documents::plans::Budget;
use roadstead_documents::quantity::{Bytes, Price, Span, duration_to_wire};

use super::read::print;
use super::text;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Output;
use crate::output::{Format, out};
use crate::verbs::kinds::one_of_kind;

/// Arguments of every command that makes a plan.
#[derive(Debug, Args)]
struct Request {
    /// Show the plan, but do not store it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

impl Request {
    async fn send(self, spec: v1::PlanSpec) -> Result<(), Failure> {
        if self.dry_run && self.output.format == Format::Name {
            return Err(Failure::usage("a plan that is not stored has no name").hint("leave out --dry-run, or -o name"));
        }
        let plan = self.connection.connect()?.create_plan(spec, self.dry_run).await?;
        match self.output.format {
            Format::Table => out(&text::show_briefly(&plan)),
            Format::Wide | Format::Json | Format::Yaml | Format::Name => print(&plan, self.output.format)?,
        }
        Ok(())
    }
}

/// Arguments of the commands that plan migrations. Omitted limits come from the policy.
#[derive(Debug, Args)]
pub struct Options {
    /// Most moves in the plan.
    #[arg(long, value_name = "NUMBER")]
    max_moves: Option<u32>,
    /// Most data that the plan copies, as in 500Gi.
    #[arg(long, value_name = "SIZE", value_parser = Bytes::parse)]
    max_bytes: Option<Bytes>,
    /// Longest time during which moves are in progress, as in 4h.
    #[arg(long, value_name = "DURATION", value_parser = Span::parse)]
    max_time: Option<Span>,
    /// Highest price of all copies, in the fleet's currency.
    #[arg(long, value_name = "PRICE", value_parser = Price::parse)]
    max_price: Option<Price>,
    /// How long a source keeps the volumes and the room of a moved tenant.
    #[arg(long, value_name = "DURATION", value_parser = Span::parse)]
    soak: Option<Span>,
    #[command(flatten)]
    request: Request,
}

impl Options {
    pub(super) async fn rebalance(self) -> Result<(), Failure> {
        self.send(spec(v1::PlanKind::Rebalance, String::new())).await
    }

    async fn send(self, spec: v1::PlanSpec) -> Result<(), Failure> {
        let budget = Budget { moves: self.max_moves, bytes: self.max_bytes, time: self.max_time, price: self.max_price };
        self.request.send(v1::PlanSpec { budget: Some(budget.into()), soak: self.soak.map(duration_to_wire), ..spec }).await
    }
}

fn spec(kind: v1::PlanKind, cluster: String) -> v1::PlanSpec {
    v1::PlanSpec { kind: kind.into(), cluster, ..v1::PlanSpec::default() }
}

/// Arguments of `roadstead plan drain` and `roadstead plan fill`.
#[derive(Debug, Args)]
pub struct OfCluster {
    /// Cluster: NAME, cluster NAME or cluster/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "CLUSTER")]
    cluster: Vec<String>,
    #[command(flatten)]
    options: Options,
}

impl OfCluster {
    pub(super) async fn run(self, kind: v1::PlanKind) -> Result<(), Failure> {
        self.options.send(spec(kind, one_of_kind(Kind::Cluster, &self.cluster)?)).await
    }
}

/// Arguments of `roadstead plan evacuate`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  roadstead plan evacuate eu-1/3\n\nThe shard goes on taking new tenants, unless you cordon its cluster."
)]
pub struct Evacuate {
    /// Cluster and number of the shard, as in eu-1/3.
    #[arg(value_name = "CLUSTER/SHARD", value_parser = shard)]
    shard: (String, u16),
    #[command(flatten)]
    options: Options,
}

fn shard(text: &str) -> Result<(String, u16), String> {
    let parsed = text.rsplit_once('/').and_then(|(cluster, shard)| Some((cluster.to_owned(), shard.parse().ok()?)));
    parsed.ok_or_else(|| "write the cluster and the number of the shard, as in eu-1/3".to_owned())
}

impl Evacuate {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (cluster, shard) = self.shard;
        self.options.send(v1::PlanSpec { shard: shard.into(), ..spec(v1::PlanKind::Evacuate, cluster) }).await
    }
}

/// Arguments of `roadstead plan upgrade`.
#[derive(Debug, Args)]
#[command(override_usage = "roadstead plan upgrade [OPTIONS] [cluster] <CLUSTER>")]
#[command(after_help = "Examples:
  roadstead plan upgrade eu-1 --to v1.35              # empties the cluster
  roadstead plan upgrade eu-1 --to v1.35 --in-place   # moves nothing

Tenants move to clusters that have the version: canaries first, then one shard after the other. In place, the
tenants get an event, and the cluster takes no new tenants until it reports the version. Roadstead does not upgrade
Kubernetes itself.")]
pub struct Upgrade {
    /// Cluster: NAME, cluster NAME or cluster/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "CLUSTER")]
    cluster: Vec<String>,
    /// Wanted version of Kubernetes, as in v1.35. If omitted, tenants move to any cluster that is not older.
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,
    /// Keep the tenants in the cluster during its upgrade.
    #[arg(long, requires = "to", conflicts_with_all = ["max_moves", "max_bytes", "max_time", "max_price", "soak"])]
    in_place: bool,
    #[command(flatten)]
    options: Options,
}

impl Upgrade {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let spec = spec(v1::PlanKind::Upgrade, one_of_kind(Kind::Cluster, &self.cluster)?);
        self.options.send(v1::PlanSpec { version: self.to.unwrap_or_default(), in_place: self.in_place, ..spec }).await
    }
}

/// Arguments of `roadstead plan failover`.
#[derive(Debug, Args)]
#[command(override_usage = "roadstead plan failover [OPTIONS] [cluster] <CLUSTER>")]
#[command(after_help = "Examples:
  roadstead plan failover eu-1 --dry-run     # what would its loss mean?
  roadstead plan failover eu-1
  roadstead plan apply failover-3f9a1c --confirm-stopped

A failover copies no data. Tenants with data in the cluster stay, unless you apply the plan with --accept-loss.")]
pub struct Failover {
    /// Cluster: NAME, cluster NAME or cluster/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "CLUSTER")]
    cluster: Vec<String>,
    #[command(flatten)]
    request: Request,
}

impl Failover {
    pub(super) async fn run(self) -> Result<(), Failure> {
        self.request.send(spec(v1::PlanKind::Failover, one_of_kind(Kind::Cluster, &self.cluster)?)).await
    }
}
