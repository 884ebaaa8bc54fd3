//! `durable-place` and `durable-stream`: durable placements per second of three replicas, compared with writes of three etcd members.
//!
//! Rounds alternate, and only one system runs at a time. Both systems get the same load: gRPC over mutual TLS, with the same number of
//! connections and clients, and values of the same size. Both systems sync their files, and strace counts these syncs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use prost::Message;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_tests::etcd::{Etcd, put_if_absent};
use roadstead_tests::fleet::{Fleet, Placements};
use roadstead_tests::group::{Group, Options};
use roadstead_tests::load::{Measured, Shape, closed_loop};
use roadstead_tests::sync;
use serde_json::json;

use crate::report::{Check, Report, median};
use crate::stream;

/// Number of operations in one batched transaction of etcd. This is etcd's default limit.
const BATCH: u64 = 128;
/// Number of requests that each stream keeps outstanding. With 256 streams, the total stays below a replica's limit for outstanding
/// requests. The total is also lower than the number of outstanding operations in etcd's batches.
const WINDOW: u64 = 48;
/// Both systems have three members.
const MEMBERS: usize = 3;
/// How long strace counts syncs. It counts in the first round of each system, before the measurement.
const TRACED: Duration = Duration::from_millis(1500);

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench durable-place", disable_help_subcommand = true)]
pub(crate) struct Settings {
    /// Rounds of each system.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Connections.
    #[arg(long, default_value_t = 24)]
    connections: usize,
    /// Clients, over all connections.
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Seconds at the start of each round that are not measured.
    #[arg(long, default_value_t = 2)]
    warm_up: u64,
    /// Seconds of each round that are measured.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Measure only the peer.
    #[arg(long)]
    peer_only: bool,
    /// Measure only Roadstead.
    #[arg(long)]
    own_only: bool,
    /// For `durable-place`: compare with this program of an earlier release, instead of etcd.
    #[arg(long)]
    earlier: Option<PathBuf>,
}

impl Settings {
    fn shape(&self) -> Shape {
        Shape { clients: self.clients, warm_up: Duration::from_secs(self.warm_up), measured: Duration::from_secs(self.seconds) }
    }
}

/// A system, and how the clients send their requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Unary,
    Streamed,
    /// Like `Unary`, with the program of `--earlier`.
    Earlier,
    EtcdUnary,
    EtcdBatched,
}

/// The figures of all rounds.
#[derive(Debug, Default)]
struct Figures {
    rates: Vec<f64>,
    p50_ms: Vec<f64>,
    p99_ms: Vec<f64>,
    failed: u64,
    /// Number of syncs of each process while strace counted.
    syncs: Vec<u64>,
    /// The lines in the audit logs of all replicas, and the measured placements.
    audit_lines: usize,
    done: u64,
}

impl Figures {
    fn add(&mut self, measured: &Measured) {
        self.rates.push(measured.rate);
        self.p50_ms.push(measured.quantile_ms(0.5));
        self.p99_ms.push(measured.quantile_ms(0.99));
        self.failed += measured.failed;
        self.done += measured.done;
    }

    fn json(&self) -> serde_json::Value {
        json!({
            "rates": self.rates, "median_rate": median(&self.rates), "p50_ms": median(&self.p50_ms), "p99_ms": median(&self.p99_ms),
            "failed_and_sent_again": self.failed, "syncs_per_process_while_traced": self.syncs,
        })
    }

    /// A placement has two lines. The placements before a measurement add further lines.
    fn audit_check(&self) -> Check {
        #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
        let lines = self.audit_lines as f64 / self.done as f64;
        Check::at_least("lines in the audit logs for each measured placement", lines, 2.0)
    }

    fn least_syncs(&self) -> f64 {
        f64::from(u32::try_from(self.syncs.iter().copied().min().unwrap_or(0)).unwrap_or(u32::MAX))
    }
}

/// Runs the benchmark `durable-place`.
pub(crate) async fn place(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("durable-place").chain(arguments.iter().map(String::as_str)));
    if settings.earlier.is_some() {
        return beside_earlier(&settings).await;
    }
    let [own, peer] = rounds(&settings, [Way::Unary, Way::EtcdUnary]).await?;
    let (value, base) = (median(&own.rates), median(&peer.rates));
    Ok(Report {
        bench: "durable-place",
        unit: "placements/s",
        value,
        ratio: value / base,
        checks: vec![
            Check::at_least("placements/s divided by etcd's transactions/s", value / base, 1.3),
            Check::below("p99 in ms, below etcd's", median(&own.p99_ms), median(&peer.p99_ms)),
            Check::at_least("syncs of the replica that synced least while traced", own.least_syncs(), 10.0),
            Check::at_least("syncs of the etcd member that synced least while traced", peer.least_syncs(), 10.0),
            own.audit_check(),
        ],
        details: json!({
            "rounds": settings.rounds, "connections": settings.connections, "clients": settings.clients,
            "roadstead": own.json(), "etcd": peer.json(),
        }),
    })
}

async fn beside_earlier(settings: &Settings) -> Result<Report> {
    let [own, earlier] = rounds(settings, [Way::Unary, Way::Earlier]).await?;
    let (value, ratio) = (median(&own.rates), median(&own.rates) / median(&earlier.rates));
    let checks = vec![Check::at_least("placements/s divided by those of the earlier program", ratio, 0.95), own.audit_check()];
    let details = json!({"rounds": settings.rounds, "clients": settings.clients, "roadstead": own.json(), "earlier": earlier.json()});
    Ok(Report { bench: "durable-place", unit: "placements/s", value, ratio, checks, details })
}

/// Runs the benchmark `durable-stream`.
pub(crate) async fn stream(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("durable-stream").chain(arguments.iter().map(String::as_str)));
    let [own, unary, batched] = rounds(&settings, [Way::Streamed, Way::EtcdUnary, Way::EtcdBatched]).await?;
    let value = median(&own.rates);
    let over = |peer: &Figures| value / median(&peer.rates);
    Ok(Report {
        bench: "durable-stream",
        unit: "placements/s",
        value,
        ratio: over(&unary),
        checks: vec![
            Check::at_least("placements/s divided by etcd's writes/s with one write per transaction", over(&unary), 3.5),
            Check::at_least("placements/s divided by etcd's writes/s with 128 writes per transaction", over(&batched), 0.55),
            Check::at_least("syncs of the replica that synced least while traced", own.least_syncs(), 10.0),
            Check::at_least("syncs of the etcd member that synced least while traced", unary.least_syncs(), 10.0),
        ],
        details: json!({
            "rounds": settings.rounds, "connections": settings.connections, "clients": settings.clients, "batch": BATCH, "window": WINDOW,
            "roadstead": own.json(), "etcd_unary": unary.json(), "etcd_batched": batched.json(), "over_batched": over(&batched),
        }),
    })
}

/// Runs every system once in each round. Every second round runs them in reverse order, so that no system always runs on a warmer machine.
async fn rounds<const N: usize>(settings: &Settings, ways: [Way; N]) -> Result<[Figures; N]> {
    let mut figures: [Figures; N] = std::array::from_fn(|_| Figures::default());
    for round in 0..settings.rounds {
        let mut order: Vec<usize> = (0..N).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for at in order {
            let (way, own) = (ways[at], &mut figures[at]);
            let is_peer = matches!(way, Way::EtcdUnary | Way::EtcdBatched);
            if (settings.peer_only && !is_peer) || (settings.own_only && is_peer) {
                continue;
            }
            let traced = round == 0 && settings.earlier.is_none();
            let measured =
                if is_peer { etcd(settings, way, traced, &mut own.syncs).await? } else { roadstead(settings, way, traced, own).await? };
            eprintln!(
                "round {}: {way:?} {:.0}/s, p50 {:.1} ms, p99 {:.1} ms, {} sent again, syncs {:?}",
                round + 1,
                measured.rate,
                measured.quantile_ms(0.5),
                measured.quantile_ms(0.99),
                measured.failed,
                own.syncs
            );
            own.add(&measured);
        }
    }
    Ok(figures)
}

/// The path of etcd's binary.
pub(crate) fn etcd_binary() -> Result<PathBuf> {
    std::env::var_os("ROADSTEAD_ETCD")
        .map(PathBuf::from)
        .context("ROADSTEAD_ETCD is not set: it must name etcd's binary, as `cargo xtask bench` does")
}

async fn etcd(settings: &Settings, way: Way, traced: bool, syncs: &mut Vec<u64>) -> Result<Measured> {
    let folder = tempfile::Builder::new().prefix("roadstead-etcd-").tempdir().context("failed to make a temporary folder")?;
    let etcd = Etcd::start(&etcd_binary()?, folder.path()).await?;
    let clients = (0..settings.connections).map(|number| etcd.client(number)).collect::<Result<Vec<_>>>()?;
    let load = async |shape: Shape, prefix: &str| {
        let placements = Placements::new(prefix);
        let per_request = if way == Way::EtcdBatched { BATCH } else { 1 };
        closed_loop(shape, &clients, move |mut client, number| {
            let pairs = (number * per_request..(number + 1) * per_request).map(|number| {
                let request = placements.request(number);
                (format!("/tenants/{}", request.name).into_bytes(), request.encode_to_vec())
            });
            let transaction = put_if_absent(pairs);
            async move {
                let answer = client.txn(transaction).await.context("a transaction failed")?;
                ensure!(answer.get_ref().succeeded, "a key exists already");
                Ok(per_request)
            }
        })
        .await
    };
    trace_first(traced, settings, &etcd.ids(), folder.path(), syncs, &load).await?;
    load(settings.shape(), "bench").await
}

async fn roadstead(settings: &Settings, way: Way, traced: bool, figures: &mut Figures) -> Result<Measured> {
    let program = settings.earlier.clone().filter(|_| way == Way::Earlier);
    let mut group = Group::start_with(MEMBERS, Options { program, ..Options::default() }).await?;
    Fleet { clusters: 1_000, regions: 48, tenant_cap: 1_000 }.declare(&group.channel(1, "admin-test")?).await?;
    let channels =
        (0..settings.connections).map(|number| group.channel(number % MEMBERS + 1, "client-test")).collect::<Result<Vec<_>>>()?;
    let clients: Vec<_> = channels.iter().cloned().map(PlacementServiceClient::new).collect();
    let load = async |shape: Shape, prefix: &str| {
        let placements = Placements::new(prefix);
        if way == Way::Streamed {
            return stream::closed_loop(shape, WINDOW, &clients, &placements).await;
        }
        closed_loop(shape, &clients, move |mut client, number| {
            let request = placements.request(number);
            async move {
                let answer = client.place_tenant(request).await.context("a placement failed")?.into_inner();
                let bound = answer.tenant.and_then(|tenant| tenant.status).is_some_and(|status| status.binding.is_some());
                ensure!(bound, "a tenant was not bound: the fleet is too small for this benchmark");
                Ok(1)
            }
        })
        .await
    };
    let ids = (1..=MEMBERS).map(|number| Ok(group.process(number)?.id())).collect::<Result<Vec<_>>>()?;
    trace_first(traced, settings, &ids, group.folder(), &mut figures.syncs, &load).await?;
    let measured = load(settings.shape(), "bench").await?;
    figures.audit_lines += audit_lines(&group)?;
    Ok(measured)
}

/// Counts the lines in the audit logs of all replicas, also in the renamed files.
pub(crate) fn audit_lines(group: &Group) -> Result<usize> {
    let mut lines = 0;
    for replica in &group.replicas {
        for file in replica.data.read_dir()? {
            let file = file?;
            if file.file_name().to_string_lossy().starts_with("audit.log") {
                lines += std::fs::read_to_string(file.path())?.lines().count();
            }
        }
    }
    Ok(lines)
}

/// Counts syncs under a short, separate load.
async fn trace_first(
    traced: bool,
    settings: &Settings,
    ids: &[u32],
    folder: &Path,
    syncs: &mut Vec<u64>,
    load: &impl AsyncFn(Shape, &str) -> Result<Measured>,
) -> Result<()> {
    if traced {
        let shape = Shape { warm_up: Duration::ZERO, measured: TRACED + TRACED, ..settings.shape() };
        let (counted, loaded) = tokio::join!(sync::count(ids, TRACED, folder), load(shape, "trace"));
        loaded?;
        *syncs = counted?;
    }
    Ok(())
}
