//! Gates in pods follow the orders of their agents. The tests play the agents, and each gate is the entry of its cluster.

use std::path::Path;

use tokio::io::{AsyncBufReadExt, BufReader};

use super::*;
use crate::{Call, Destination, Order, Pod, Status};

const REQUEST: &str = "POST / HTTP/1.1\r\nhost: shop.example\r\nx-forwarded-proto: http\r\ncontent-length: 0\r\n\r\n";

struct Cluster {
    port: u16,
    application: TcpListener,
    /// The port and the application of a further Service.
    further: (u16, TcpListener),
    control: u16,
    agent: BufReader<TcpStream>,
    probe: Option<crate::Probe>,
    patience: Option<Duration>,
}

impl Cluster {
    async fn start(requests: (TcpListener, u16), other_entry: u16, order_file: &Path) -> Self {
        Self::holding_alone_for(Duration::ZERO, requests, other_entry, order_file).await
    }

    async fn holding_alone_for(
        holds_alone_for: Duration,
        (requests, port): (TcpListener, u16),
        other_entry: u16,
        order_file: &Path,
    ) -> Self {
        let ((application, application_port), (listener, control)) = (listen().await, listen().await);
        let entries = Destination { addresses: Vec::new(), http_port: other_entry, https_port: other_entry, certificates: "none".into() };
        let (address, order_file) = (format!("127.0.0.1:{application_port}"), order_file.to_owned());
        let (routed, api) = (listen().await, listen().await);
        let pod = Pod {
            routed: vec![(routed.0, format!("127.0.0.1:{}", api.1))],
            requests: Some((requests, address)),
            open_ports: Vec::new(),
            limits: crate::Limits::default(),
            holds_alone_for,
            silent_after: LONG,
            forwards_on_for: Duration::ZERO,
            other_ports: Vec::new(),
            control: listener,
            order_file,
            entries,
        };
        tokio::spawn(pod.run(std::future::pending()));
        Self {
            port,
            application,
            further: (routed.1, api.0),
            control,
            agent: BufReader::new(send(control, "").await),
            probe: None,
            patience: None,
        }
    }

    async fn order(&mut self, order: &Order) -> Status {
        let call =
            Call { order: order.clone(), given_at_ms: 2, probe: self.probe.clone(), ports: None, patience: self.patience, sleep: None };
        let call = serde_json::to_string(&call).unwrap();
        self.agent.write_all(format!("{call}\n").as_bytes()).await.unwrap();
        let mut line = String::new();
        self.agent.read_line(&mut line).await.unwrap();
        serde_json::from_str(&line).unwrap()
    }

    async fn until(&mut self, order: &Order, is_reached: impl Fn(Status) -> bool) {
        let reached = async { while !is_reached(self.order(order).await) {} };
        tokio::time::timeout(Duration::from_secs(60), reached).await.unwrap();
    }

    async fn answer_one(&self) -> String {
        let (mut stream, head) = next_request(&self.application).await;
        stream.write_all(NO_CONTENT).await.unwrap();
        head
    }
}

async fn two_clusters() -> (Cluster, Cluster) {
    let (one, other, none) = (listen().await, listen().await, Path::new("none"));
    let ports = (one.1, other.1);
    (Cluster::start(one, ports.1, none).await, Cluster::start(other, ports.0, none).await)
}

fn local() -> Vec<String> {
    vec!["127.0.0.1".to_owned()]
}

#[tokio::test]
async fn a_request_that_the_target_has_forwarded_comes_back_and_waits_for_the_targets_order() {
    let ((mut source, mut target), expect) = (two_clusters().await, Order::Expect { to: local() });
    source.order(&Order::Hold).await;
    target.order(&expect).await;
    let mut client = send(target.port, REQUEST).await;
    source.until(&Order::Hold, |status| status.held == 1).await;
    source.order(&Order::Follow { to: local(), hostname: "shop.example".to_owned() }).await;
    target.until(&expect, |status| status.held == 1).await;
    target.order(&Order::Pass).await;
    assert!(target.answer_one().await.contains("roadstead-forwarded: 2"));
    assert_eq!(status_of(&mut client).await, 204);
}

#[tokio::test]
async fn a_hold_ends_no_stream_that_the_gate_has_forwarded() {
    let ((source, mut target), expect) = (two_clusters().await, Order::Expect { to: local() });
    target.order(&expect).await;
    let mut client = send(target.port, "GET / HTTP/1.1\r\nhost: shop.example\r\nx-forwarded-proto: http\r\n\r\n").await;
    let (mut stream, _) = next_request(&source.application).await;
    assert_eq!(target.order(&Order::Hold).await.drained, Some(0));
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: 1\n\n").await.unwrap();
    drop(stream);
    assert!(read_to(&mut client, "\r\n0\r\n\r\n").await.contains("data: 1"));
}

#[tokio::test]
async fn requests_follow_only_when_a_gate_answers_behind_the_other_entry() {
    let (entry, entry_port) = listen().await;
    let (mut source, follow) = (
        Cluster::start(listen().await, entry_port, Path::new("none")).await,
        Order::Follow { to: local(), hostname: "shop.example".to_owned() },
    );
    source.order(&follow).await;
    let mut client = send(source.port, REQUEST).await;
    source.until(&follow, |status| status.held == 1).await;
    let mut probes = 0;
    loop {
        let (mut stream, mut first) = (entry.accept().await.unwrap().0, [0]);
        // The probes with TLS get no answer.
        if stream.peek(&mut first).await.unwrap_or(0) == 0 || !first[0].is_ascii_uppercase() {
            continue;
        }
        if read_to(&mut stream, "\r\n\r\n").await.starts_with("POST") {
            stream.write_all(NO_CONTENT).await.unwrap();
            break;
        }
        probes += 1;
        let answer = if probes < 3 { "404 Not Found" } else { "200 OK\r\nroadstead-gate: 1" };
        stream.write_all(format!("HTTP/1.1 {answer}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
    }
    assert!(probes >= 3, "the request was sent after {probes} probes");
    assert_eq!(status_of(&mut client).await, 204);
}

#[tokio::test]
async fn a_drain_is_reported_when_its_requests_have_ended() {
    let (mut source, _target) = two_clusters().await;
    let mut client = send(source.port, REQUEST).await;
    let (mut in_flight, _) = next_request(&source.application).await;
    // On a very slow machine, the drain may have given up on the request.
    assert_ne!(source.order(&Order::Hold).await.drained, Some(0));
    in_flight.write_all(NO_CONTENT).await.unwrap();
    assert_eq!(status_of(&mut client).await, 204);
    source.until(&Order::Hold, |status| status.drained.is_some()).await;
}

#[tokio::test]
async fn other_requests_go_on_until_a_long_one_has_ended() {
    let (mut source, _target) = two_clusters().await;
    source.patience = Some(LONG);
    let mut slow = send(source.port, REQUEST).await;
    let (mut in_flight, _) = next_request(&source.application).await;
    source.order(&Order::Hold).await;
    let mut other = send(source.port, REQUEST).await;
    source.until(&Order::Hold, |status| status.long_requests == 1 && status.held == 0 && status.drained.is_none()).await;
    source.answer_one().await;
    assert_eq!(status_of(&mut other).await, 204);
    in_flight.write_all(NO_CONTENT).await.unwrap();
    assert_eq!(status_of(&mut slow).await, 204);
    source.until(&Order::Hold, |status| status.drained == Some(0)).await;
    let _held = send(source.port, REQUEST).await;
    source.until(&Order::Hold, |status| status.held == 1).await;
}

#[tokio::test]
async fn a_gate_is_not_idle_while_a_request_is_in_flight() {
    let (mut source, _target) = two_clusters().await;
    source.until(&Order::Pass, |status| status.idle_ms > 0).await;
    let mut client = send(source.port, REQUEST).await;
    let (mut in_flight, _) = next_request(&source.application).await;
    assert_eq!(source.order(&Order::Pass).await.idle_ms, 0);
    in_flight.write_all(NO_CONTENT).await.unwrap();
    assert_eq!(status_of(&mut client).await, 204);
    source.until(&Order::Pass, |status| status.idle_ms > 0).await;
}

#[tokio::test]
async fn a_hold_goes_on_while_the_next_agent_takes_over() {
    let mut source = Cluster::holding_alone_for(Duration::from_secs(3600), listen().await, 1, Path::new("none")).await;
    source.order(&Order::Hold).await;
    let _client = send(source.port, REQUEST).await;
    source.until(&Order::Hold, |status| status.held == 1).await;
    source.agent.shutdown().await.unwrap();
    assert_eq!(source.agent.read_line(&mut String::new()).await.unwrap(), 0);
    source.agent = BufReader::new(send(source.control, "").await);
    let status = source.order(&Order::Hold).await;
    assert_eq!((status.held, status.drained), (1, Some(0)));
}

#[tokio::test]
async fn a_hold_ends_if_no_agent_takes_over() {
    let (mut source, _target) = two_clusters().await;
    source.order(&Order::Hold).await;
    let mut client = send(source.port, REQUEST).await;
    source.until(&Order::Hold, |status| status.held == 1).await;
    source.agent.shutdown().await.unwrap();
    source.answer_one().await;
    assert_eq!(status_of(&mut client).await, 204);
    source.agent = BufReader::new(send(source.control, "").await);
    source.until(&Order::Hold, |status| status.drained.is_some()).await;
}

#[tokio::test]
async fn a_gate_that_starts_without_an_agent_follows_its_file() {
    let (file, (entry, entry_port)) = (tempfile::NamedTempFile::new().unwrap(), listen().await);
    let call = Call { order: Order::Forward { to: local() }, given_at_ms: 1, probe: None, ports: None, patience: None, sleep: None };
    std::fs::write(&file, serde_json::to_vec(&call).unwrap()).unwrap();
    let source = Cluster::start(listen().await, entry_port, file.path()).await;
    let _client = send(source.port, REQUEST).await;
    assert!(next_request(&entry).await.1.contains("roadstead-forwarded: 1"));
}

#[tokio::test]
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
async fn a_probe_finds_that_only_the_sources_entry_has_a_certificate_for_the_hostname() {
    let (entry, entry_port) = listen().await;
    let rcgen::CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed(["*.shops.example".to_owned()]).unwrap();
    let tls = rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls =
        tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(tls.with_single_cert(vec![cert.der().clone()], signing_key.into()).unwrap()));
    tokio::spawn(async move {
        while let Ok((stream, _)) = entry.accept().await {
            tokio::spawn(tls.accept(stream));
        }
    });
    let mut target = Cluster::start(listen().await, entry_port, Path::new("none")).await;
    for (hostname, loses_https) in [("a.shops.example", true), ("other.example", false)] {
        target.probe = Some(crate::Probe { addresses: local(), hostname: hostname.to_owned(), source: local() });
        target.until(&Order::Hold, |status| status.loses_https == loses_https).await;
    }
}

#[tokio::test]
async fn a_further_service_gets_its_held_requests_and_those_of_the_tenants_pods_at_once() {
    let (mut source, _) = two_clusters().await;
    source.order(&Order::Hold).await;
    let _outer = send(source.further.0, REQUEST).await;
    source.until(&Order::Hold, |status| status.held == 1).await;
    let _inner = send(source.further.0, &REQUEST.replace("shop.example", "api:80")).await;
    assert!(next_request(&source.further.1).await.1.contains("api:80"));
    source.order(&Order::Pass).await;
    assert!(next_request(&source.further.1).await.1.contains("shop.example"));
}
