//! `rebalance`: moves tenants out of clusters above their high-water mark.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};

use super::document::bytes_and_price;
use super::follow::{Display, is_done, until_moved};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{out, print_note};

/// Arguments of `roadstead rebalance`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead rebalance --dry-run
  roadstead rebalance --watch

A cluster's `highWater` is the number of tenants above which others should take some of them. Tenants with the
least data move first, and only to clusters below their own mark. The policy limits how many tenants move at once.")]
pub struct Rebalance {
    /// Show which tenants would move, and why. Changes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Show progress bars until the tenants run in their new clusters.
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Rebalance {
    /// Plans the moves and begins them.
    ///
    /// # Errors
    /// The call fails, or with `--watch`, a tenant does not move or a cluster stays above its mark.
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        let request = v1::RebalanceRequest { request_id: request_id(), dry_run: self.dry_run };
        let v1::RebalanceResponse { moves, warnings } = send!(client, "rebalance the fleet", migration, rebalance, request)?;
        if moves.is_empty() {
            out(
                "no tenant would move: no cluster is above its high-water mark, or the tenants of such clusters fit nowhere else or are moving\n",
            );
            if self.watch {
                follow_earlier_moves(&client).await?;
            }
            return check_marks(&client, self.watch).await;
        }
        for planned in &moves {
            out(&format!("tenant/{}: {}\n", planned.tenant, planned.why));
        }
        let bytes = moves.iter().map(|planned| planned.bytes).fold(0, u64::saturating_add);
        let price = moves.iter().map(|planned| planned.price_micros).fold(0, u64::saturating_add);
        let verb = if self.dry_run { "would move" } else { "move" };
        out(&format!("tenants: {} {verb}, with at most {}\n", moves.len(), bytes_and_price(bytes, price)));
        for warning in &warnings {
            print_note!("warning: {warning}");
        }
        if !self.watch {
            return if self.dry_run { Ok(()) } else { check_marks(&client, false).await };
        }
        let begun = moves.into_iter().map(|planned| v1::Migration {
            tenant: planned.tenant,
            source: planned.source,
            target: planned.target,
            stage: v1::MigrationStage::Queued.into(),
            ..v1::Migration::default()
        });
        until_moved(&client, begun.collect(), &mut Display::new(true, false), None).await.1?;
        check_marks(&client, true).await
    }
}

/// Names the clusters that are above their mark even when all moves out of them have ended. With `fails`, such a cluster is a failure.
async fn check_marks(client: &Client, fails: bool) -> Result<(), Failure> {
    let migrations = client.migrations("", false).await?;
    let crowded = client.clusters(false).await?.into_iter().filter_map(|v1::Cluster { name, spec, status, .. }| {
        let leaves = |it: &&v1::Migration| *(if it.stage() == v1::MigrationStage::RollBack { &it.target } else { &it.source }) == name;
        let (left, mark) = ((status?.tenants as usize).saturating_sub(migrations.iter().filter(leaves).count()), spec?.high_water);
        (left > mark as usize).then(|| format!("cluster/{name} stays above its high-water mark of {mark}, with {left} tenants"))
    });
    let message = crowded.collect::<Vec<_>>().join("; ");
    if message.is_empty() {
        return Ok(());
    }
    if fails {
        return Err(Failure::failed(message).hint("`roadstead move TENANT --dry-run` shows what keeps a tenant where it is"));
    }
    print_note!("warning: {message}");
    Ok(())
}

/// Follows the unfinished and troubled moves out of clusters above their mark, which an interrupted command may have begun. Held moves wait for an operator.
async fn follow_earlier_moves(client: &Client) -> Result<(), Failure> {
    let clusters = client.clusters(false).await?;
    let is_crowded =
        |it: &v1::Cluster| it.status.as_ref().zip(it.spec.as_ref()).is_some_and(|(status, spec)| status.tenants > spec.high_water);
    let mut open = client.migrations("", false).await?;
    open.retain(|it| it.stage() != v1::MigrationStage::RollBack && !it.options.as_ref().is_some_and(|options| options.hold));
    let is_named_crowded = |name: &String| clusters.iter().any(|cluster| cluster.name == *name && is_crowded(cluster));
    if let Some(v1::Migration { tenant, target, .. }) = open.iter().find(|it| it.reverse && !is_done(it) && is_named_crowded(&it.target)) {
        return Err(Failure::failed(format!("tenant/{tenant} returns to {target}")).hint(format!("see why: roadstead events {tenant}")));
    }
    open.retain(|it| is_named_crowded(&it.source) && (!is_done(it) || it.in_trouble));
    until_moved(client, open, &mut Display::new(true, false), None).await.1
}
