//! `gate`: the rate and latency of requests through a gate, beside nginx as a proxy, and the memory of held requests. The gate runs in this
//! process. Another nginx is the application, and wrk sends the requests.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use roadstead_gate::{Gate, Limits};
use roadstead_tests::process::{Process, free_address, until};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::report::{Check, Report, median};
use crate::usage::peak_memory;

/// Makes wrk print its rate, its p99 in milliseconds and its failures as the last line.
pub(crate) const WRK_SCRIPT: &str = "done = function(s, latency) local e = s.errors \
    print(s.requests / s.duration * 1e6, latency:percentile(99) / 1e3, e.connect + e.read + e.write + e.status + e.timeout) end";

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench gate", disable_help_subcommand = true)]
struct Settings {
    /// Rounds in which the gate and nginx run alternately.
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// Duration of each run.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
    /// Connections that send one request after the other.
    #[arg(long, default_value_t = 20)]
    clients: u32,
    /// Requests that are held, each on its own connection.
    #[arg(long, default_value_t = 10_000)]
    held: u32,
}

/// Ends nginx with SIGTERM. After SIGKILL, its workers would keep running.
pub(crate) struct Nginx(Process);

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ended_already = self.0.terminate();
    }
}

/// Runs the benchmark.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("gate").chain(arguments.iter().map(String::as_str)));
    let (folder, files) = (tempfile::tempdir()?, getrlimit(Resource::Nofile));
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let (application, peer) = (free_address()?, free_address()?);
    let _application = nginx(folder.path(), application, 1, "", &format!("return 200 '{}';", "x".repeat(1000))).await?;
    let upstream = format!("upstream application {{ server {application}; keepalive 256; keepalive_requests 1000000; }}");
    let pass = "proxy_pass http://application; proxy_http_version 1.1; proxy_set_header Connection '';";
    let _peer = nginx(folder.path(), peer, std::thread::available_parallelism()?.get(), &upstream, pass).await?;
    let (gate, listener) = (Gate::new(Limits::default()), TcpListener::bind("127.0.0.1:0").await?);
    let (ours, served) = (listener.local_addr()?, gate.clone());
    tokio::spawn(roadstead_gate::serve(listener, move |_| Some(served.clone()), std::future::pending()));

    gate.pass(application);
    let script = folder.path().join("wrk.lua");
    std::fs::write(&script, WRK_SCRIPT)?;
    let mut runs = [Vec::new(), Vec::new()];
    for _ in 0..settings.rounds {
        for (address, runs) in [ours, peer].into_iter().zip(&mut runs) {
            runs.push(load(wrk(address, settings.clients, settings.seconds).arg("--script").arg(&script))?);
        }
    }
    let figure = |runs: &[[f64; 3]], column: usize| median(&runs.iter().map(|run| run[column]).collect::<Vec<_>>());
    let [(rate, p99_ms), (peer_rate, peer_p99_ms)] = runs.each_ref().map(|runs| (figure(runs, 0), figure(runs, 1)));

    gate.hold();
    let _clients = Process::start("wrk", &mut wrk(ours, settings.held, 3600), &folder.path().join("wrk.log"))?;
    until("all requests are held", async || {
        ensure!(gate.held() >= settings.held as usize, "{} are held", gate.held());
        Ok(())
    })
    .await?;
    let held_mib = peak_memory("self")? / 1_048_576.0;
    Ok(Report {
        bench: "gate",
        unit: "requests/s",
        value: rate,
        ratio: rate / peer_rate,
        checks: vec![
            Check::at_least("rate divided by nginx's", rate / peer_rate, 0.8),
            Check::at_most("ms by which the p99 exceeds nginx's", p99_ms - peer_p99_ms, 1.0),
            Check::at_most("failed requests", runs.iter().flatten().map(|run| run[2]).sum(), 0.0),
            Check::below("MiB of the process with all requests held", held_mib, 100.0),
            Check::at_least("held requests", settings.held.into(), 10_000.0),
        ],
        details: json!({ "p99_ms": p99_ms, "nginx": { "rate": peer_rate, "p99_ms": peer_p99_ms }, "clients": settings.clients, "runs": runs }),
    })
}

pub(crate) async fn nginx(folder: &Path, address: SocketAddr, workers: usize, upstream: &str, location: &str) -> Result<Nginx> {
    let name = folder.join(address.port().to_string());
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};")).concat();
    let configuration = format!(
        "daemon off; pid {}.pid; error_log stderr; worker_processes {workers}; events {{}} http {{ access_log off; {paths} {upstream} \
         server {{ listen {address} reuseport; keepalive_requests 1000000; location / {{ {location} }} }} }}",
        address.port()
    );
    std::fs::write(&name, configuration)?;
    let mut command = Command::new("nginx");
    let nginx = Nginx(Process::start("nginx", command.arg("-p").arg(folder).arg("-c").arg(&name), &name.with_extension("log"))?);
    until("nginx listens", async || TcpStream::connect(address).await.with_context(|| nginx.0.log_tail())).await?;
    Ok(nginx)
}

pub(crate) fn wrk(address: SocketAddr, connections: u32, seconds: u32) -> Command {
    let mut wrk = Command::new("wrk");
    wrk.args(["--threads=1", &format!("--connections={connections}"), &format!("--duration={seconds}"), &format!("http://{address}/")]);
    wrk
}

/// The figures of [`WRK_SCRIPT`].
pub(crate) fn load(wrk: &mut Command) -> Result<[f64; 3]> {
    let output = String::from_utf8(wrk.output().context("failed to start wrk")?.stdout)?;
    let figures = output.lines().last().unwrap_or_default().split_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>();
    figures.ok().and_then(|figures| figures.try_into().ok()).with_context(|| format!("wrk printed: {output}"))
}
