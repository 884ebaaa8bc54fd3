//! `portal`: placements through the portal, beside placements with gRPC.
//!
//! Each measurement gets three new replicas, and rounds alternate. Both ways use TLS, and send the same tenants to the leader.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use http_body_util::BodyExt;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use roadstead_api::v1;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_api::v1::token_service_client::TokenServiceClient;
use roadstead_tests::fleet::{Fleet, Placements, request_id};
use roadstead_tests::group::{Group, SERVER_NAME, binary};
use roadstead_tests::load::{Measured, Shape, closed_loop, histogram};
use roadstead_tests::process::{Process, free_address, until};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::report::{Check, Report, median};

/// Placements per second while latencies are compared.
const STEADY_RATE: u32 = 500;
/// Connections of the gRPC clients, as in `durable-place`. Each client of the portal has a connection of its own.
const GRPC_CONNECTIONS: usize = 24;

/// Settings. The thresholds for passing assume the default values.
#[derive(Clone, Debug, Parser)]
#[command(name = "roadstead-bench portal", disable_help_subcommand = true)]
struct Settings {
    /// Rounds of each way.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Clients.
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 8)]
    seconds: u32,
}

#[derive(Clone)]
enum Client {
    Grpc(PlacementServiceClient<tonic::transport::Channel>),
    Portal { connection: Arc<Mutex<SendRequest<String>>>, authorization: Arc<str> },
}

impl Client {
    async fn place(self, request: v1::PlaceTenantRequest) -> Result<u64> {
        match self {
            Self::Grpc(mut client) => {
                let tenant = client.place_tenant(request).await.context("a placement failed")?.into_inner().tenant;
                ensure!(tenant.and_then(|tenant| tenant.status?.binding).is_some(), "a tenant was not bound");
            }
            Self::Portal { connection, authorization } => {
                let v1::TenantSpec { owner, class, version, hostnames, values_json, .. } = request.spec.context("a request has no spec")?;
                let values: serde_json::Value = serde_json::from_str(&values_json)?;
                let spec = json!({"owner": owner, "class": class, "version": version, "hostnames": hostnames, "values": values});
                let body = json!({"requestId": request.request_id, "name": request.name, "spec": spec}).to_string();
                let request = hyper::Request::post("/v1/PlaceTenant").header("authorization", &*authorization).body(body)?;
                let mut connection = connection.lock().await;
                connection.ready().await?;
                let (head, body) = connection.send_request(request).await?.into_parts();
                let body = body.collect().await?.to_bytes();
                let body = std::str::from_utf8(&body)?;
                ensure!(head.status.is_success() && body.contains(r#""binding":{"#), "a tenant was not bound: {body}");
            }
        }
        Ok(1)
    }
}

/// Runs the benchmark `portal`.
pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let settings = Settings::parse_from(std::iter::once("portal").chain(arguments.iter().map(String::as_str)));
    let (mut rates, mut p99_ms) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    let mut sent_again = 0;
    for round in 0..settings.rounds {
        for through_portal in [round % 2 == 1, round % 2 == 0] {
            let (steady, full) = measure(&settings, through_portal).await?;
            let (way, p99) = (if through_portal { "portal" } else { "gRPC" }, steady.quantile_ms(0.99));
            eprintln!("round {}: {way} {:.0}/s, {} sent again; at {STEADY_RATE}/s, p99 {p99:.1} ms", round + 1, full.rate, full.failed);
            rates[usize::from(through_portal)].push(full.rate);
            p99_ms[usize::from(through_portal)].push(p99);
            sent_again += full.failed;
        }
    }
    let (value, ratio) = (median(&rates[1]), median(&rates[1]) / median(&rates[0]));
    Ok(Report {
        bench: "portal",
        unit: "placements/s",
        value,
        ratio,
        checks: vec![
            Check::at_least("placements/s through the portal divided by those with gRPC", ratio, 0.5),
            Check::at_most("ms that the portal adds to p99 at 500 placements/s", median(&p99_ms[1]) - median(&p99_ms[0]), 5.0),
            Check::at_most("placements that have failed and were sent again", u32::try_from(sent_again)?.into(), 0.0),
        ],
        details: json!({
            "rounds": settings.rounds, "clients": settings.clients,
            "grpc": {"rates": rates[0], "steady_p99_ms": p99_ms[0]}, "portal": {"rates": rates[1], "steady_p99_ms": p99_ms[1]},
        }),
    })
}

/// Measures one way at the steady rate, and then at full speed.
async fn measure(settings: &Settings, through_portal: bool) -> Result<(Measured, Measured)> {
    let group = Group::start(3).await?;
    Fleet { clusters: 1_000, regions: 48, tenant_cap: 1_000 }.declare(&group.channel(1, "admin-test")?).await?;
    let leader = group.leader().await?;
    let (clients, _process) = if through_portal {
        let (clients, process) = portal_clients(&group, leader, settings.clients).await?;
        (clients, Some(process))
    } else {
        let client = |_| Ok(Client::Grpc(PlacementServiceClient::new(group.channel(leader, "client-test")?)));
        ((0..GRPC_CONNECTIONS).map(client).collect::<Result<Vec<_>>>()?, None)
    };
    // Opens all connections.
    steady(&clients, "warm", 1).await?;
    let steady = steady(&clients, "steady", settings.seconds).await?;
    let measured = Duration::from_secs(settings.seconds.into());
    let (shape, placements) = (Shape { clients: settings.clients, warm_up: measured / 4, measured }, Placements::new("bench"));
    Ok((steady, closed_loop(shape, &clients, move |client: Client, number| client.place(placements.request(number))).await?))
}

/// Begins placements at [`STEADY_RATE`], whether or not earlier ones are answered. A latency counts from the planned beginning.
async fn steady(clients: &[Client], prefix: &str, seconds: u32) -> Result<Measured> {
    let (placements, start, mut calls) = (Placements::new(prefix), Instant::now(), Vec::new());
    for (number, client) in (0..STEADY_RATE * seconds).zip(clients.iter().cycle()) {
        let planned = start + Duration::from_secs(number.into()) / STEADY_RATE;
        tokio::time::sleep_until(planned).await;
        let call = client.clone().place(placements.request(number.into()));
        calls.push(tokio::spawn(async move { call.await.map(|_| planned.elapsed()) }));
    }
    let mut latency = histogram();
    for call in calls {
        latency.saturating_record(call.await??.as_micros().try_into()?);
    }
    Ok(Measured { rate: STEADY_RATE.into(), done: latency.len(), failed: 0, latency })
}

/// Starts a portal, and connects clients with one token. The portal shows a replica's certificate, which the group's authority has signed.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
async fn portal_clients(group: &Group, leader: usize, count: usize) -> Result<(Vec<Client>, Process)> {
    group.pki(&["issue", "issuer", "portal", "--portal"])?;
    let (address, pki, mut command) = (free_address()?, group.folder().join("pki"), Command::new(binary()?));
    command.args(["portal", "--rate=1000000", "--ca=ca-bundle.crt", "--issuer-cert=issuer-portal.crt", "--issuer-key=issuer-portal.key"]);
    command.args(["--tls-cert=replica-r1.crt", "--tls-key=replica-r1.key"]).current_dir(&pki);
    command.args([format!("--listen={address}"), format!("--server={}", group.replica(leader).client)]);
    let process = Process::start("portal", &mut command, &group.folder().join("portal.log"))?;
    let token = until("a token is created", || async {
        let (name, role) = ("bench".to_owned(), "client".to_owned());
        let request = v1::CreateTokenRequest { request_id: request_id(), name, role, all_owners: true, ..Default::default() };
        Ok(TokenServiceClient::new(group.channel(1, "admin-test")?).create_token(request).await?.into_inner())
    });
    let authorization: Arc<str> = format!("Bearer {}", token.await?.secret).into();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(pki.join("ca.crt"))?)?;
    let tls = TlsConnector::from(Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()));
    let mut clients = Vec::new();
    for _ in 0..count {
        let connection = Arc::new(Mutex::new(until("the portal listens", || connect(address, &tls)).await?));
        clients.push(Client::Portal { connection, authorization: Arc::clone(&authorization) });
    }
    Ok((clients, process))
}

async fn connect(address: SocketAddr, tls: &TlsConnector) -> Result<SendRequest<String>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let (sender, connection) = handshake(TokioIo::new(tls.connect(SERVER_NAME.try_into()?, stream).await?)).await?;
    tokio::spawn(connection);
    Ok(sender)
}
