//! `rebalance`: moves tenants out of clusters above their high-water mark.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_documents::document::API_VERSION;
use roadstead_documents::quantity::Price;
use serde::Serialize;

use super::display::Display;
use super::document::{bytes_and_price, is_done, is_held};
use super::follow::{Goal, until_moved};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Report;
use crate::output::print_note;
use crate::verbs::waiting::{WAIT_FLAGS, WaitFlags};

/// Arguments of `roadstead rebalance`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead rebalance --dry-run
  roadstead rebalance --watch

A cluster's `highWater` is the number of tenants above which others should take some of them. Tenants with the
least data move first, and only to clusters below their own mark. The policy limits how many tenants move at once.
--wait returns when the tenants run in their new clusters, and fails if a cluster stays above its mark.")]
pub struct Rebalance {
    /// Show which tenants would move, and why. Changes nothing.
    #[arg(long, conflicts_with = WAIT_FLAGS)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

/// The moves as a document. `apply` does not accept this kind.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RebalanceDocument<'a> {
    api_version: &'static str,
    kind: &'static str,
    dry_run: bool,
    moves: Vec<Move<'a>>,
}

#[derive(Serialize)]
struct Move<'a> {
    tenant: &'a str,
    source: &'a str,
    target: &'a str,
    why: &'a str,
    bytes: u64,
    price: Price,
}

impl Rebalance {
    /// Plans the moves and begins them.
    ///
    /// # Errors
    /// The call fails, or in a wait, a tenant does not move or a cluster stays above its mark.
    pub async fn run(self) -> Result<(), Failure> {
        let (client, waiting) = (self.connection.connect()?, self.waiting.begin(&self.connection));
        let request = v1::RebalanceRequest { request_id: request_id(), dry_run: self.dry_run };
        let v1::RebalanceResponse { moves, warnings } = send!(client, "rebalance the fleet", migration, rebalance, request)?;
        self.print(&moves)?;
        for warning in &warnings {
            print_note!("warning: {warning}");
        }
        let Some(waiting) = waiting else {
            let fleet = Fleet::read(&client).await?;
            for warning in fleet.crowded().filter(|_| moves.is_empty() || !self.dry_run).into_iter().chain(fleet.overfull()) {
                print_note!("warning: {warning}");
            }
            return Ok(());
        };
        let before = if moves.is_empty() { Some(Fleet::read(&client).await?) } else { None };
        let open = before.as_ref().map_or_else(|| Ok(moves.into_iter().map(queued).collect()), Fleet::earlier_moves)?;
        let after = match before {
            Some(unchanged) if open.is_empty() => unchanged,
            Some(_) | None => {
                until_moved(&client, open, Goal::Moved, &mut Display::new(Some(waiting), self.output), waiting).await.1?;
                Fleet::read(&client).await?
            }
        };
        for warning in after.overfull() {
            print_note!("warning: {warning}");
        }
        if let Some(crowded) = after.crowded() {
            return Err(Failure::failed(crowded).hint("`roadstead move TENANT --dry-run` shows what keeps a tenant where it is"));
        }
        self.output.text("no cluster stays above its high-water mark\n");
        Ok(())
    }

    fn print(&self, moves: &[v1::PlannedMove]) -> Result<(), Failure> {
        moves.iter().for_each(|planned| self.output.text(&format!("tenant/{}: {}\n", planned.tenant, planned.why)));
        let bytes = moves.iter().map(|planned| planned.bytes).fold(0, u64::saturating_add);
        let price = moves.iter().map(|planned| planned.price_micros).fold(0, u64::saturating_add);
        let verb = if self.dry_run { "would move" } else { "move" };
        match moves.len() {
            0 => self.output.text(
                "no tenant would move: no cluster is above its high-water mark, or the tenants of such clusters fit nowhere else or are moving\n",
            ),
            count => self.output.text(&format!("tenants: {count} {verb}, with at most {}\n", bytes_and_price(bytes, price))),
        }
        let moves = moves.iter().map(|v1::PlannedMove { tenant, source, target, why, bytes, price_micros }| Move {
            tenant,
            source,
            target,
            why,
            bytes: *bytes,
            price: Price(*price_micros),
        });
        self.output.document(&RebalanceDocument {
            api_version: API_VERSION,
            kind: "Rebalance",
            dry_run: self.dry_run,
            moves: moves.collect(),
        })
    }
}

fn queued(v1::PlannedMove { tenant, source, target, .. }: v1::PlannedMove) -> v1::Migration {
    v1::Migration { tenant, source, target, stage: v1::MigrationStage::Queued.into(), ..v1::Migration::default() }
}

struct Fleet {
    migrations: Vec<v1::Migration>,
    clusters: Vec<v1::Cluster>,
}

impl Fleet {
    /// Reads the migrations first: a migration that ends between the reads must not make its source look crowded.
    async fn read(client: &Client) -> Result<Self, Failure> {
        Ok(Self { migrations: client.migrations("", false).await?, clusters: client.clusters(false).await? })
    }

    /// Names the clusters that are above their mark even when all moves out of them have ended.
    fn crowded(&self) -> Option<String> {
        let crowded = self.clusters.iter().filter_map(|v1::Cluster { name, spec, status, .. }| {
            let leaves = |it: &&v1::Migration| (if it.stage() == v1::MigrationStage::RollBack { &it.target } else { &it.source }) == name;
            let left = (status.as_ref()?.tenants as usize).saturating_sub(self.migrations.iter().filter(leaves).count());
            let mark = spec.as_ref()?.high_water;
            (left > mark as usize).then(|| format!("cluster/{name} stays above its high-water mark of {mark}, with {left} tenants"))
        });
        Some(crowded.collect::<Vec<_>>().join("; ")).filter(|message| !message.is_empty())
    }

    /// A warning for each cluster that exceeds a hard limit. Such a cluster may have fewer tenants than its mark.
    fn overfull(&self) -> impl Iterator<Item = String> {
        let overfull = self.clusters.iter().filter(|cluster| cluster.status.as_ref().is_some_and(|status| status.overfull));
        overfull.map(|it| format!("cluster/{} is Overfull, but this command only counts tenants; see `roadstead plan rebalance`", it.name))
    }

    /// The unfinished and troubled moves out of clusters above their mark, which an interrupted command may have begun. Held moves wait for
    /// an operator. Fails if a tenant returns to such a cluster.
    fn earlier_moves(&self) -> Result<Vec<v1::Migration>, Failure> {
        let is_above =
            |it: &v1::Cluster| it.status.as_ref().zip(it.spec.as_ref()).is_some_and(|(status, spec)| status.tenants > spec.high_water);
        let is_crowded = |name: &String| self.clusters.iter().any(|cluster| cluster.name == *name && is_above(cluster));
        let open = || self.migrations.iter().filter(|it| it.stage() != v1::MigrationStage::RollBack && !is_held(it));
        if let Some(v1::Migration { tenant, target, .. }) = open().find(|it| it.reverse && !is_done(it) && is_crowded(&it.target)) {
            return Err(Failure::failed(format!("tenant/{tenant} returns to {target}")).hint(format!("see why: roadstead events {tenant}")));
        }
        Ok(open().filter(|it| is_crowded(&it.source) && (!is_done(it) || it.in_trouble)).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overfull_cluster_below_its_mark_is_named() {
        let cluster = |(name, overfull): (&str, bool)| v1::Cluster {
            name: name.to_owned(),
            status: Some(v1::ClusterStatus { overfull, ..Default::default() }),
            ..Default::default()
        };
        let fleet = Fleet { migrations: Vec::new(), clusters: [("a", false), ("b", true)].map(cluster).into() };
        assert!(matches!(&Vec::from_iter(fleet.overfull())[..], [only] if only.starts_with("cluster/b is Overfull")));
    }
}
