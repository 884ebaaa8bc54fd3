//! Tests of broken callers: expired and foreign certificates, invalid bytes, too large messages, thousands of connections. The service must
//! refuse or limit such callers, and other callers must not be affected.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use roadstead_tests::client::Credentials;
use roadstead_tests::disk::not_run;
use roadstead_tests::fleet::{Fleet, Placements};
use roadstead_tests::group::{Group, Options, SERVER_NAME};
use roadstead_tests::process::{HUNG_AFTER, retried, until};
use roadstead_tests::tenants::{Placing, clients, place, place_at, place_once, reason};
use roadstead_tests::{cli, http, pki, raw};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::client::TlsStream;

const FLEET: Fleet = Fleet { clusters: 4, regions: 2, tenant_cap: 500 };
/// Processor time that the leader may spend on [`PLACEMENTS_WHILE_IDLE`] placements, each over a new connection. The test measures
/// processor time, because the time until the answer depends on the machine's load.
const MOST_PROCESSOR_TIME: Duration = Duration::from_secs(20);
const PLACEMENTS_WHILE_IDLE: u64 = 100;
/// Largest increase of a replica's memory due to broken input, in bytes.
const MOST_GARBAGE_MEMORY: u64 = 96 << 20;
const IDLE: usize = 10_000;
/// Number of idle connections that are opened at the same time. It equals a replica's limit of concurrent handshakes.
const CONNECTING: usize = 64;

/// A group with a fleet.
async fn serving(replicas: usize) -> Result<(Group, Placements)> {
    let group = Group::start(replicas).await?;
    FLEET.declare(&group.channel(group.leader().await?, "admin-test")?).await?;
    Ok((group, Placements::new("t")))
}

fn log_of(group: &Group, number: usize) -> Result<String> {
    let bytes = std::fs::read(group.folder().join(format!("r{number}.log"))).context("failed to read a log")?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Connects and returns the reason why the server refuses it.
async fn refusal(address: SocketAddr, credentials: &Credentials) -> Result<String> {
    let error = raw::greet(address, credentials).await.err().with_context(|| format!("{address} has accepted a bad certificate"))?;
    Ok(format!("{error:#}"))
}

#[tokio::test]
async fn an_expired_client_gets_the_reason_and_open_connections_keep_working() -> Result<()> {
    let (group, placements) = serving(1).await?;
    let good = clients(&group)?.remove(0);
    place_at(&good, &placements.request(1)).await.context("a valid client cannot place a tenant")?;
    let ended = SystemTime::now() - Duration::from_secs(60);
    for (role, address) in [("client", group.replica(1).client), ("replica", group.replica(1).peer)] {
        let why = refusal(address, &pki::credentials(&group, role, "late", ended)?).await?;
        ensure!(why.contains("CertificateExpired"), "an expired {role} gets the reason: {why}");
    }
    let late = pki::credentials(&group, "client", "late", ended)?;
    let status = place_once(&mut Placing::new(late.channel(group.replica(1).client)?), &placements.request(2)).await;
    println!("a gRPC client with an expired certificate gets: {:?}", status.err().context("an expired client has placed a tenant")?);
    // The command line checks its own certificate before it connects.
    std::fs::write(group.folder().join("pki/admin-test.crt"), &late.certificate)?;
    std::fs::write(group.folder().join("pki/admin-test.key"), &late.key)?;
    let output = cli::try_run(&group, 1, &["get", "tenants"])?;
    ensure!(
        output.code == 6 && output.text.contains("expired at") && output.text.contains("pki renew"),
        "{}: {}",
        output.code,
        output.text
    );
    place_at(&good, &placements.request(3)).await.context("a valid client cannot place a tenant")?;
    until("the refusals are logged and counted", || async {
        let log = log_of(&group, 1)?;
        ensure!(log.lines().any(|line| line.contains("connection refused") && line.contains("expired")), "the log has no reason:\n{log}");
        ensure!(
            http::metric(group.replica(1).probes, "roadstead_connections_refused_total{listener=\"client\"}").await? >= 2.0,
            "refusals are not counted"
        );
        Ok(())
    })
    .await
}

/// Opens a connection with a certificate that expires soon. Returns the connection and the time of the expiry. On a busy machine, a
/// certificate may expire before the connection is open, so the function tries longer validities.
async fn connection_that_expires(group: &Group, address: SocketAddr) -> Result<(TlsStream<TcpStream>, SystemTime)> {
    let mut refused = None;
    for seconds in [4, 16, 64] {
        let end = SystemTime::now() + Duration::from_secs(seconds);
        match raw::greet(address, &pki::credentials(group, "client", "soon", end)?).await {
            Ok(stream) => return Ok((stream, end)),
            Err(error) => refused = Some(error),
        }
    }
    Err(refused.context("no certificate was tried")?)
}

#[tokio::test]
async fn a_connection_closes_when_its_certificate_ends_and_others_stay_open() -> Result<()> {
    let (group, placements) = serving(1).await?;
    let address = group.replica(1).client;
    let mut stays = raw::greet(address, &group.credentials("client-test")?).await?;
    let (mut ends, end) = connection_that_expires(&group, address).await?;
    let mut rest = Vec::new();
    let closed = tokio::time::timeout(HUNG_AFTER, ends.read_to_end(&mut rest)).await;
    ensure!(closed.is_ok(), "the connection of an expired certificate is open after {HUNG_AFTER:?}");
    ensure!(SystemTime::now() >= end, "the connection was closed before its certificate ended");
    println!("closed {:?} after the certificate's end", SystemTime::now().duration_since(end).unwrap_or_default());
    let closed = until("the closed connection is counted", || async {
        let closed = http::metric(group.replica(1).probes, "roadstead_connections_closed_total{listener=\"client\"}").await?;
        ensure!(closed > 0.0, "no connection is counted");
        Ok(closed)
    });
    ensure!(closed.await? == 1.0, "other connections were closed, too");
    // The answer to a ping contains the same bytes.
    stays.write_all(&frame(6, 0, 0, b"are you?")).await.context("a valid connection was closed")?;
    let mut answer = Vec::new();
    let answered = async {
        while !answer.ends_with(b"are you?") {
            answer.push(stays.read_u8().await.context("a valid connection was closed")?);
        }
        Ok::<(), anyhow::Error>(())
    };
    tokio::time::timeout(HUNG_AFTER, answered).await.context("a valid connection gets no answer")??;
    place(&clients(&group)?, &placements.request(1)).await.map(drop)
}

#[tokio::test]
async fn client_and_server_refuse_certificates_of_another_authority() -> Result<()> {
    let (group, placements) = serving(1).await?;
    let foreign = Group::empty(Options::default())?;
    let ours = group.credentials("admin-test")?.authorities;
    foreign.pki(&["issue", "replica", "r1"])?;
    for (stem, address) in [("admin-test", group.replica(1).client), ("replica-r1", group.replica(1).peer)] {
        let theirs = foreign.credentials(stem)?;
        let why = refusal(address, &Credentials { authorities: ours.clone(), ..theirs.clone() }).await?;
        ensure!(why.contains("UnknownCA") || why.contains("DecryptError"), "{stem} of another authority gets the reason: {why}");
        let why = refusal(address, &theirs).await?;
        ensure!(why.contains("UnknownIssuer") || why.contains("BadSignature"), "{stem} trusts a server of another authority: {why}");
    }
    place(&clients(&group)?, &placements.request(1)).await.map(drop)
}

/// The files of a replica's certificate and key, each with its valid content.
type ValidFiles = [(PathBuf, Vec<u8>); 2];

/// Starts a group, gives a follower an expired certificate, and checks that the follower keeps its connections. Also returns the follower's
/// number.
async fn group_with_expired_follower() -> Result<(Group, Placements, usize, ValidFiles)> {
    let (group, placements) = serving(3).await?;
    let leader = group.leader().await?;
    let late = leader % 3 + 1;
    let mut client = clients(&group)?.remove(late - 1);
    place_at(&client, &placements.request(1)).await.context("a valid replica does not place a tenant")?;
    let [crt, key] = ["crt", "key"].map(|kind| group.folder().join("pki").join(format!("replica-r{late}.{kind}")));
    let valid = [(crt.clone(), std::fs::read(&crt)?), (key.clone(), std::fs::read(&key)?)];
    let expired = pki::issue(&group, "replica", &format!("r{late}"), SystemTime::now() - Duration::from_secs(60))?;
    std::fs::write(crt, expired.0)?;
    std::fs::write(key, expired.1)?;
    until("the replica logs that its certificate has expired", || async {
        ensure!(log_of(&group, late)?.contains("certificate has expired"), "the log does not contain it");
        Ok(())
    })
    .await?;
    place_once(&mut client, &placements.request(2)).await.context("an open connection does not work any more")?;
    let members = group.until_status(leader).await?.members;
    ensure!(members.iter().all(|member| member.active != Some(false)), "the group lost a member: {members:?}");
    Ok((group, placements, late, valid))
}

#[tokio::test]
async fn a_replica_whose_certificate_ends_keeps_its_connections_and_logs_what_to_do() -> Result<()> {
    // Retry, because a stalled replica loses its connections and cannot reconnect with an expired certificate.
    let (mut group, placements, late, valid) =
        retried("the replica keeps its connections", async |_| group_with_expired_follower().await).await?;
    let all = clients(&group)?;
    let why = refusal(group.replica(late).client, &group.credentials("client-test")?).await?;
    ensure!(why.contains("expired") || why.contains("Expired"), "a client gets the reason: {why}");

    group.terminate(late)?;
    group.start_replica(late)?;
    let process = group.process(late)?;
    ensure!(!process.wait()?.success(), "a replica with an expired certificate started");
    let log = process.log_tail();
    ensure!(log.contains("has expired: renew it, then start again"), "the log is:\n{log}");
    group.replicas[late - 1].process = None;
    place(&all, &placements.request(3)).await?;
    for (file, content) in valid {
        std::fs::write(file, content)?;
    }
    group.start_replica(late)?;
    group.wait_until_it_answers(late).await?;
    group.wait_for_voters(3).await.map(drop)
}

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a frame is small").to_be_bytes();
    let mut bytes = vec![length[1], length[2], length[3], kind, flags];
    bytes.extend(stream.to_be_bytes());
    bytes.extend(payload);
    bytes
}

/// The encoded headers of a gRPC call, without indexing (RFC 7541).
fn call(path: &str) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).expect("below 127")][..], text.as_bytes()].concat();
    [
        &[0x83, 0x87, 0x04][..],
        &text(path),
        &[0x01],
        &text(SERVER_NAME),
        &[0x0f, 0x10],
        &text("application/grpc"),
        &[0x00],
        &text("te"),
        &text("trailers"),
    ]
    .concat()
}

/// Pseudo-random bytes, the same in every run.
fn drawn(seed: u64, count: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[4]
    };
    std::iter::repeat_with(next).take(count).collect()
}

/// Frames that violate the rules of HTTP/2, sent after a valid greeting.
fn broken_frames(path: &str) -> Vec<(&'static str, Vec<u8>)> {
    const END_HEADERS: u8 = 4;
    let headers = frame(1, END_HEADERS, 1, &call(path));
    let opened = |more: Vec<u8>| [headers.clone(), more].concat();
    vec![
        ("random bytes", drawn(1, 4_096)),
        ("a frame of 16 MiB", [&[0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1][..], &[0; 4_096]].concat()),
        ("settings of an odd length", frame(4, 0, 0, b"12345")),
        ("headers on stream 0", frame(1, END_HEADERS, 0, &call(path))),
        ("headers of random bytes", frame(1, END_HEADERS, 1, &drawn(2, 200))),
        ("data on a stream that was never opened", frame(0, 0, 5, b"data")),
        ("a window that grows by 0 bytes", frame(8, 0, 0, &[0; 4])),
        ("a window that overflows", frame(8, 0, 0, &0x7fff_ffff_u32.to_be_bytes())),
        ("a continuation without headers", frame(9, END_HEADERS, 1, b"more")),
        ("a ping of an odd length", frame(6, 0, 0, b"ping")),
        ("headers that never end", [frame(1, 0, 1, &call(path)), frame(9, 0, 1, &[0x82; 8_192]).repeat(200)].concat()),
        (
            "streams that are reset at once",
            (0..5_000_u32)
                .flat_map(|n| [frame(1, END_HEADERS, 2 * n + 1, &call(path)), frame(3, 0, 2 * n + 1, &8_u32.to_be_bytes())].concat())
                .collect(),
        ),
        ("a stream in the middle of another's headers", [frame(1, 0, 1, &call(path)), frame(0, 0, 1, b"data")].concat()),
        ("a flood of settings", [frame(4, 0, 0, &[]).repeat(20_000), frame(6, 0, 0, b"are you?")].concat()),
        ("a message of random bytes", opened(frame(0, 1, 1, &[&[0, 0, 0, 0, 9][..], &[0xff; 9]].concat()))),
        ("a message shorter than it says", opened(frame(0, 1, 1, &[0, 0, 0, 1, 0, 7, 7]))),
        ("a message compressed in an unknown way", opened(frame(0, 1, 1, &[1, 0, 0, 0, 1, 7]))),
        ("a message of 4 GiB", opened(frame(0, 0, 1, &[&[0, 0xff, 0xff, 0xff, 0xff][..], &[7; 1_000]].concat()))),
    ]
}

/// Sends bytes, and reads frames until the server has answered or closes the connection. Returns the number of received frames by kind, and
/// the connection, which stays open until the caller drops it.
async fn answered(address: SocketAddr, credentials: &Credentials, bytes: &[u8]) -> Result<(BTreeMap<u8, usize>, TlsStream<TcpStream>)> {
    let mut stream = raw::connect(address, &raw::config(credentials)?, SERVER_NAME).await?;
    let mut kinds = BTreeMap::new();
    // Ignore errors, because a server that refuses the input may close the connection before all bytes are sent.
    let sent = async {
        stream.write_all(raw::GREETING).await?;
        stream.write_all(bytes).await?;
        stream.flush().await
    };
    let _ = tokio::time::timeout(HUNG_AFTER, sent).await.context("the server neither reads the input nor closes the connection")?;
    let read = async {
        let mut head = [0; 9];
        while stream.read_exact(&mut head).await.is_ok() {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let mut payload = vec![0; length];
            if stream.read_exact(&mut payload).await.is_err() {
                break;
            }
            *kinds.entry(head[3]).or_default() += 1;
            // These frames end the answer: HEADERS (1), RST_STREAM (3), PING (6) and GOAWAY (7).
            if matches!(head[3], 1 | 3 | 6 | 7) {
                break;
            }
        }
    };
    tokio::time::timeout(HUNG_AFTER, read).await.context("the server neither answers nor closes the connection")?;
    Ok((kinds, stream))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_bytes_on_either_port_get_an_error_or_a_closed_connection_and_cost_little() -> Result<()> {
    let (mut group, placements) = serving(1).await?;
    let mut good = clients(&group)?.remove(0);
    place_once(&mut good, &placements.request(0)).await.context("a valid client cannot place a tenant")?;
    let before = group.process(1)?.memory("VmRSS")?;
    let ports = [
        (group.replica(1).client, "admin-test", "/roadstead.v1.PlacementService/PlaceTenant"),
        (group.replica(1).peer, "replica-r1", "/roadstead.internal.v1.ReplicaService/Join"),
    ];
    for (address, stem, path) in ports {
        for seed in 0..20 {
            let mut plain = TcpStream::connect(address).await.context("the replica does not listen")?;
            // Ignore errors, because the server may close the connection before all bytes are sent.
            let _ = plain.write_all(&drawn(seed, 16 << 10)).await;
            let mut rest = Vec::new();
            let end = tokio::time::timeout(HUNG_AFTER, plain.read_to_end(&mut rest)).await;
            ensure!(end.is_ok(), "a connection of random bytes stays open");
        }
        let mut silent = TcpStream::connect(address).await.context("the replica does not listen")?;
        let end = tokio::time::timeout(HUNG_AFTER, silent.read_u8()).await;
        ensure!(end.context("a connection without any input stays open")?.is_err(), "the server has answered without any input");
        let credentials = group.credentials(stem)?;
        for (what, bytes) in broken_frames(path) {
            let (kinds, open) = answered(address, &credentials, &bytes).await.with_context(|| format!("{what} on {address}"))?;
            println!("{what}: {kinds:?}");
            // The client has not closed the broken connection yet. Other callers must be served nevertheless.
            place_once(&mut good, &placements.request(1)).await.with_context(|| format!("after {what}"))?;
            drop(open);
        }
    }
    let process = group.process(1)?;
    ensure!(process.ended()?.is_none(), "the replica has ended");
    let cost = process.memory("VmHWM")?.saturating_sub(before);
    println!("invalid input has cost at most {} MiB", cost >> 20);
    ensure!(cost < MOST_GARBAGE_MEMORY, "invalid input has cost {cost} bytes");
    ensure!(!log_of(&group, 1)?.contains("panicked"), "invalid input has caused a panic:\n{}", log_of(&group, 1)?);
    Ok(())
}

#[tokio::test]
async fn a_message_above_the_limit_is_refused_with_its_reason_and_the_connection_stays() -> Result<()> {
    let (group, placements) = serving(1).await?;
    let mut client = clients(&group)?.remove(0);
    for mib in [5, 64] {
        let mut request = placements.request(1);
        request.spec.as_mut().context("a request has no spec")?.values_json = "x".repeat(mib << 20);
        let status = place_once(&mut client, &request).await.err().with_context(|| format!("a message of {mib} MiB was accepted"))?;
        println!("{mib} MiB: {:?} {} {}", status.code(), reason(&status), status.message());
        ensure!(reason(&status) == "MESSAGE_TOO_LARGE", "{mib} MiB: {status:?}");
    }
    place_once(&mut client, &placements.request(1)).await.context("the connection does not work any more")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_idle_connections_do_not_delay_placements() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let wanted = IDLE as u64 + 1_000;
    if limit.maximum.is_some_and(|maximum| maximum < wanted) {
        return not_run("10,000 idle connections", &format!("at most {:?} files may be open here", limit.maximum));
    }
    // Start the replicas with a limit of 1,024 open files, as in a login shell. They must raise this limit by themselves.
    setrlimit(Resource::Nofile, Rlimit { current: Some(1_024), ..limit }).context("a limit cannot be lowered")?;
    let serving = serving(3).await;
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).context("a limit cannot be raised")?;
    let (mut group, placements) = serving?;
    let leader = group.leader().await?;
    let address = group.replica(leader).client;
    let before = group.process(leader)?.memory("VmRSS")?;
    let config = raw::config(&group.credentials("viewer-test")?)?;
    let from = Instant::now();
    // Retry, because the replica ends handshakes that take too long on a busy machine.
    let connections = futures::stream::iter(0..IDLE).map(|_| {
        until("a connection is open", || async {
            let mut stream = raw::connect(address, &config, SERVER_NAME).await?;
            stream.write_all(raw::GREETING).await.context("a greeting was refused")?;
            let mut header = [0; 9];
            stream.read_exact(&mut header).await.context("a greeting was not answered")?;
            Ok((stream, header))
        })
    });
    let mut idle = JoinSet::new();
    let mut connections = connections.buffer_unordered(CONNECTING);
    let mut slowest = Duration::ZERO;
    let mut number = 0;
    while let Some(connection) = connections.next().await {
        let (stream, header) = connection.with_context(|| format!("after {} connections", idle.len()))?;
        idle.spawn(raw::stay_idle(stream, header));
        if idle.len() % (IDLE / 10) == 0 {
            let sent = Instant::now();
            place(&clients(&group)?[leader - 1..leader], &placements.request(number)).await?;
            slowest = slowest.max(sent.elapsed());
            number += 1;
        }
    }
    let took = from.elapsed();
    let open = http::metric(group.replica(leader).probes, "roadstead_connections{listener=\"client\"}").await?;
    ensure!(open >= IDLE as f64, "{open} connections are open");
    let memory = group.process(leader)?.memory("VmRSS")?.saturating_sub(before);
    println!(
        "{IDLE} connections in {took:?}; a placement over a new connection took {slowest:?} at most; {} KiB each",
        memory / 1024 / IDLE as u64
    );
    let before = group.process(leader)?.processor_time()?;
    for number in 0..PLACEMENTS_WHILE_IDLE {
        place(&clients(&group)?[leader - 1..leader], &placements.request(100 + number)).await.context("a placement was refused")?;
    }
    let spent = group.process(leader)?.processor_time()?.saturating_sub(before);
    println!("while they are idle, {PLACEMENTS_WHILE_IDLE} placements over new connections took {spent:?} of the leader's processor time");
    ensure!(spent < MOST_PROCESSOR_TIME, "{PLACEMENTS_WHILE_IDLE} placements took {spent:?} of processor time");
    drop(idle);
    until("the replica releases closed connections", || async {
        let open = http::metric(group.replica(leader).probes, "roadstead_connections{listener=\"client\"}").await?;
        ensure!(open < 100.0, "{open} connections are open");
        Ok(())
    })
    .await
}
