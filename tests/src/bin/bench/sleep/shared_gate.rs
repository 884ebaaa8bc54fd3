//! `shared-gate`: what the gate of sleepers adds to a request of an awake tenant, and its memory with 1,000 tenants. The gate runs in this
//! process. The application is nginx, and the peer is the same request without the gate.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use roadstead_gate::{Ignored, SharedPod, Site, SitePort, Sleep, Traffic, Update, Usage};
use roadstead_tests::http;
use roadstead_tests::process::{free_address, until};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::gate::{WRK_SCRIPT, load, nginx, wrk};
use crate::report::{Check, Report, median};
use crate::usage::peak_memory;

const TENANTS: u16 = 1000;
const FIRST_PORT: u16 = 20_000;
const ROUNDS: usize = 5;
const SECONDS: u32 = 3;
/// An address of the loopback on which no other program listens.
const GATE: [u8; 4] = [127, 29, 0, 1];

/// Runs the benchmark.
pub(crate) async fn run() -> Result<Report> {
    let (folder, application) = (tempfile::tempdir()?, free_address()?);
    let _application = nginx(folder.path(), application, 1, "", &format!("return 200 '{}';", "x".repeat(1000))).await?;
    start(folder.path(), application).await?;
    for port in FIRST_PORT..FIRST_PORT + TENANTS {
        until("the tenant answers", || http::get((GATE, port).into(), "/")).await?;
    }
    let script = folder.path().join("wrk.lua");
    std::fs::write(&script, WRK_SCRIPT)?;
    let mut runs = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (address, runs) in [(GATE, FIRST_PORT).into(), application].into_iter().zip(&mut runs) {
            runs.push(load(wrk(address, 1, SECONDS).arg("--script").arg(&script))?);
        }
    }
    let [p99_ms, direct_ms] = runs.each_ref().map(|runs| median(&runs.iter().map(|run| run[1]).collect::<Vec<_>>()));
    Ok(Report {
        bench: "shared-gate",
        unit: "ms",
        value: p99_ms - direct_ms,
        ratio: p99_ms - direct_ms,
        checks: vec![
            Check::at_most("ms by which the p99 exceeds that without the gate", p99_ms - direct_ms, 1.0),
            Check::below("MiB of the process with 1,000 tenants", peak_memory("self")? / 1_048_576.0, 128.0),
            Check::at_most("failed requests", runs.iter().flatten().map(|run| run[2]).sum(), 0.0),
        ],
        details: json!({"p99_ms": p99_ms, "direct_p99_ms": direct_ms, "runs": runs}),
    })
}

/// Starts the gate, and asks it for its uses each second, as an agent does.
async fn start(folder: &Path, application: SocketAddr) -> Result<()> {
    let control = TcpListener::bind("127.0.0.1:0").await?;
    let (mut agent, time) = (BufReader::new(TcpStream::connect(control.local_addr()?).await?), Duration::from_secs(30));
    let pod = SharedPod {
        addresses: vec![GATE.into()],
        control,
        ready_port: 0,
        file: folder.join("sites"),
        holds_alone_for: time,
        serves_on_for: time,
    };
    tokio::spawn(pod.run(std::future::pending()));
    let rule = |name: &str| Ignored { path: None, user_agent: Some(name.to_owned()), status: 503 };
    let site = |port: u16| Site {
        ports: BTreeMap::from([(port, SitePort { to: application.to_string(), carries: Traffic::Requests })]),
        sleep: Sleep { is_asleep: false, ignored: ["UptimeRobot", "Googlebot", "bingbot"].map(rule).into(), has_page: true },
        hold_s: 60,
        own: Vec::new(),
    };
    let sites = (FIRST_PORT..FIRST_PORT + TENANTS).map(|port| (port.to_string(), Some(site(port)))).collect();
    let mut call = async move |update: Update| -> Result<Usage> {
        agent.write_all(format!("{}\n", json!(update)).as_bytes()).await?;
        let mut line = String::new();
        agent.read_line(&mut line).await?;
        Ok(serde_json::from_str(&line)?)
    };
    let deaf = call(Update { number: 1, sites }).await?.deaf;
    ensure!(deaf.is_empty(), "the ports {deaf:?} cannot be opened");
    tokio::spawn(async move {
        while call(Update::default()).await.is_ok() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    Ok(())
}
