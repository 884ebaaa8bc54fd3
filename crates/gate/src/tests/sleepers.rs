//! The shared gate, with the test as its agent.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::{LONG, NO_CONTENT, closed_port, get, listen, next_request, read_to, send, start_gate, status_of, until_held};
use crate::{Ignored, SharedPod, Site, SitePort, Sleep, Traffic, Update, Usage};

const SHOP: &str = "shop";

struct Agent {
    stream: TcpStream,
    number: u64,
    site: Site,
    port: u16,
    application: TcpListener,
    gate: JoinHandle<()>,
    folder: tempfile::TempDir,
}

async fn start_pod(folder: &Path, holds_alone_for: Duration) -> (TcpStream, JoinHandle<()>) {
    let ((control, port), file) = (listen().await, folder.join("sites"));
    let pod = SharedPod { addresses: vec![Ipv4Addr::LOCALHOST.into()], control, ready_port: 0, file, holds_alone_for, serves_on_for: LONG };
    (TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap(), tokio::spawn(pod.run(std::future::pending())))
}

impl Agent {
    /// A gate with one sleeping site.
    async fn start(carries: Traffic, holds_alone_for: Duration) -> Self {
        let ((application, to), folder) = (listen().await, tempfile::tempdir().unwrap());
        let (stream, gate) = start_pod(folder.path(), holds_alone_for).await;
        let monitor = Ignored { path: Some("/status/*".to_owned()), user_agent: None, status: 200 };
        let crawler = Ignored { path: None, user_agent: Some("googlebot".to_owned()), status: 503 };
        let site =
            Site { sleep: Sleep { is_asleep: true, ignored: vec![monitor, crawler], has_page: true }, hold_s: 3600, ..Site::default() };
        let mut agent = Self { stream, number: 0, site, port: 0, application, gate, folder };
        // Another test may take the port between its release and the gate's attempt.
        while agent.port == 0 || !agent.set(true).await.deaf.is_empty() {
            agent.port = listen().await.1;
            agent.site.ports = BTreeMap::from([(agent.port, SitePort { to: format!("127.0.0.1:{to}"), carries })]);
        }
        agent
    }

    async fn set(&mut self, is_asleep: bool) -> Usage {
        (self.number, self.site.sleep.is_asleep) = (self.number + 1, is_asleep);
        let update = Update { number: self.number, sites: BTreeMap::from([(SHOP.to_owned(), Some(self.site.clone()))]) };
        self.stream.write_all(format!("{}\n", serde_json::to_string(&update).unwrap()).as_bytes()).await.unwrap();
        loop {
            let usage = self.next().await;
            if usage.number == self.number {
                return usage;
            }
        }
    }

    async fn next(&mut self) -> Usage {
        serde_json::from_str(&read_to(&mut self.stream, "\n").await).unwrap()
    }

    async fn serve(&self, client: &mut TcpStream) {
        next_request(&self.application).await.0.write_all(NO_CONTENT).await.unwrap();
        assert_eq!(status_of(client).await, 204);
    }
}

#[tokio::test]
async fn a_request_for_a_sleeper_is_reported_unasked_and_served_when_it_wakes() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    let mut client = get(agent.port, "/").await;
    assert_eq!(agent.next().await.used, [SHOP]);
    agent.set(false).await;
    agent.serve(&mut client).await;
}

#[tokio::test]
async fn ignored_requests_are_answered_without_waking_and_keep_no_tenant_awake() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    assert_eq!(status_of(&mut get(agent.port, "/status/db?full=1").await).await, 200);
    assert_eq!(status_of(&mut get(agent.port, "/.well-known/acme-challenge/x").await).await, 404);
    let crawl = "GET / HTTP/1.1\r\nhost: a\r\naccept: text/html\r\nuser-agent: Mozilla/5.0 (compatible; Googlebot/2.1)\r\n\r\n";
    assert_eq!(status_of(&mut send(agent.port, crawl).await).await, 503);
    assert!(agent.set(false).await.used.is_empty());
    agent.serve(&mut get(agent.port, "/status/db").await).await;
    assert!(agent.set(false).await.used.is_empty());
}

#[tokio::test]
async fn a_browser_gets_the_waiting_page_and_wakes_the_tenant() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    let mut browser = send(agent.port, "GET / HTTP/1.1\r\nhost: a\r\naccept: text/html,*/*\r\nuser-agent: Mozilla/5.0\r\n\r\n").await;
    let page = read_to(&mut browser, "</html>").await;
    assert!(page.starts_with("HTTP/1.1 503") && page.contains("no-store") && page.contains("refresh"), "{page}");
    assert_eq!(agent.next().await.used, [SHOP]);
}

#[tokio::test]
async fn a_browser_gets_the_waiting_page_also_while_the_application_does_not_listen_yet() {
    let (gate, port) = start_gate(crate::Limits { time: LONG, ..Default::default() }).await;
    gate.set_sleep(Some(Sleep { is_asleep: true, has_page: true, ..Sleep::default() }));
    let (application, _) = closed_port();
    gate.pass(application.local_addr().unwrap());
    let mut browser = send(port, "GET / HTTP/1.1\r\nhost: shop.example\r\naccept: text/html\r\nuser-agent: Mozilla/5.0\r\n\r\n").await;
    assert!(read_to(&mut browser, "</html>").await.contains("refresh"));
}

#[tokio::test]
async fn an_ignored_request_in_flight_counts_only_when_the_hold_is_confirmed() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    agent.set(false).await;
    let _client = get(agent.port, "/status/slow").await;
    let _unanswered = next_request(&agent.application).await;
    assert!(agent.set(false).await.used.is_empty());
    assert_eq!(agent.set(true).await.used, [SHOP]);
}

#[tokio::test]
async fn an_open_answer_counts_as_use_when_the_hold_is_confirmed() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    agent.set(false).await;
    let mut client = get(agent.port, "/events").await;
    let (mut stream, _) = next_request(&agent.application).await;
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: 1\n\n").await.unwrap();
    read_to(&mut client, "data: 1").await;
    for is_asleep in [false, false, true] {
        assert_eq!(agent.set(is_asleep).await.used, [SHOP]);
    }
}

#[tokio::test]
async fn the_own_pods_of_a_tenant_are_neither_held_nor_counted() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    agent.site.own = vec![Ipv4Addr::LOCALHOST.into()];
    agent.set(true).await;
    agent.serve(&mut get(agent.port, "/").await).await;
    assert!(agent.set(true).await.used.is_empty());
}

#[tokio::test]
async fn a_connection_whose_server_speaks_first_wakes_the_tenant() {
    let mut agent = Agent::start(Traffic::Connections, LONG).await;
    let mut client = send(agent.port, "").await;
    assert_eq!(agent.next().await.used, [SHOP]);
    agent.set(false).await;
    // One connection is the gate's own.
    for _ in 0..2 {
        agent.application.accept().await.unwrap().0.write_all(b"220").await.unwrap();
    }
    assert_eq!(read_to(&mut client, "220").await, "220");
}

#[tokio::test]
async fn a_health_check_of_an_open_port_does_not_wake() {
    let mut agent = Agent::start(Traffic::Connections, LONG).await;
    let mut check = send(agent.port, "").await;
    check.shutdown().await.unwrap();
    assert_eq!(check.read(&mut [0]).await.unwrap(), 0);
    assert!(agent.set(true).await.used.is_empty());
}

#[tokio::test]
async fn a_gate_without_an_agent_passes_to_a_tenant_that_has_started() {
    let mut agent = Agent::start(Traffic::Requests, Duration::from_millis(10)).await;
    let mut client = get(agent.port, "/").await;
    agent.stream.shutdown().await.unwrap();
    agent.serve(&mut client).await;
}

#[tokio::test]
async fn a_restarted_gate_serves_its_sites_without_an_agent() {
    let mut agent = Agent::start(Traffic::Requests, LONG).await;
    agent.gate.abort();
    while TcpStream::connect((Ipv4Addr::LOCALHOST, agent.port)).await.is_ok() {
        tokio::task::yield_now().await;
    }
    (agent.stream, agent.gate) = start_pod(agent.folder.path(), LONG).await;
    while TcpStream::connect((Ipv4Addr::LOCALHOST, agent.port)).await.is_err() {
        tokio::task::yield_now().await;
    }
    agent.serve(&mut get(agent.port, "/").await).await;
}

#[tokio::test]
async fn a_request_that_arrives_before_the_rules_wakes_the_tenant() {
    // The gate holds the first request unread, and has to read the second to find its host.
    for head in ["GET / HTTP/1.1\r\nhost: shop.example\r\n\r\n", "GET http://shop.example/ HTTP/1.0\r\n\r\n"] {
        let (gate, port) = start_gate(crate::Limits { time: LONG, ..Default::default() }).await;
        let _client = send(port, head).await;
        until_held(&gate, 1).await;
        gate.set_sleep(Some(Sleep { is_asleep: true, ..Sleep::default() }));
        assert_eq!([gate.take_use(), gate.take_use()], [true; 2], "{head}");
    }
}

#[tokio::test]
async fn an_awake_site_is_cut_off_until_its_application_has_accepted_a_connection() {
    let (mut agent, (application, to)) = (Agent::start(Traffic::Requests, LONG).await, closed_port());
    agent.site.ports.values_mut().for_each(|port| port.to = format!("127.0.0.1:{to}"));
    let (_open_to_all, open) = listen().await;
    agent.site.ports.insert(0, SitePort { to: format!("127.0.0.1:{open}"), carries: Traffic::Connections });
    assert!(agent.set(true).await.cut_off.is_empty());
    for _ in 0..10 {
        assert_eq!(agent.set(false).await.cut_off, [SHOP]);
    }
    let _listens = application.listen(16).unwrap();
    while !agent.set(false).await.cut_off.is_empty() {}
}

#[tokio::test]
async fn a_held_request_goes_to_the_port_that_the_tenant_has_when_it_wakes() {
    let (mut agent, (application, to)) = (Agent::start(Traffic::Requests, LONG).await, listen().await);
    let mut client = get(agent.port, "/").await;
    assert_eq!(agent.next().await.used, [SHOP]);
    agent.application = application;
    agent.site.ports.values_mut().for_each(|port| port.to = format!("127.0.0.1:{to}"));
    assert!(agent.set(true).await.deaf.is_empty());
    agent.set(false).await;
    agent.serve(&mut client).await;
}
