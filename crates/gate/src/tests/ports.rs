//! Open ports are held, and forwarded through a real relay. The tests play the agents.

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::oneshot;

use super::*;
use crate::{Call, Destination, Link, OpenPort, Order, Pod, PortRules, Status};

const FORWARD: Order = Order::Forward { to: Vec::new() };

struct Cluster {
    port: u16,
    application: TcpListener,
    agent: BufReader<TcpStream>,
    rules: PortRules,
    stop: oneshot::Sender<()>,
}

impl Cluster {
    async fn start(to: Option<&Link>, from: Option<&Link>) -> Self {
        let ((open, port), (application, application_port), (listener, control)) = (listen().await, closed_port(), listen().await);
        let pod = Pod {
            requests: None,
            open_ports: vec![(open, format!("127.0.0.1:{application_port}"))],
            limits: Limits { time: LONG, ..Limits::default() },
            holds_alone_for: LONG,
            silent_after: LONG,
            forwards_on_for: LONG,
            routed: Vec::new(),
            other_ports: Vec::new(),
            control: listener,
            order_file: "none".into(),
            entries: Destination { addresses: Vec::new(), http_port: 1, https_port: 1, certificates: "none".into() },
        };
        let (stop, stopped) = oneshot::channel();
        tokio::spawn(pod.run(async { drop(stopped.await) }));
        let open = vec![OpenPort { name: "sql:5432".to_owned(), port, clients: vec!["127.0.0.0/8".parse().unwrap()] }];
        let rules = PortRules { open, to: to.cloned(), from: Vec::from_iter(from.cloned()), own: Vec::new() };
        let mut agent = BufReader::new(send(control, "").await);
        assert!(call(&mut agent, &Order::Pass, None).await.is_cut_off);
        let application = application.listen(16).unwrap();
        while call(&mut agent, &Order::Pass, None).await.is_cut_off {}
        let _of_the_gate_itself = application.accept().await.unwrap();
        Self { port, application, agent, rules, stop }
    }

    async fn until(&mut self, order: &Order, is_reached: impl Fn(Status) -> bool) -> Status {
        let reached = async {
            loop {
                let status = call(&mut self.agent, order, Some(self.rules.clone())).await;
                if is_reached(status) {
                    return status;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), reached).await.unwrap()
    }

    async fn order(&mut self, order: &Order) -> Status {
        self.until(order, |_| true).await
    }

    /// Checks that bytes pass in both directions between a client and this cluster's application, which speaks first.
    async fn serves(&self, client: &mut TcpStream) -> TcpStream {
        let (mut session, _) = self.application.accept().await.unwrap();
        exchange(client, &mut session).await;
        session
    }
}

async fn call(agent: &mut BufReader<TcpStream>, order: &Order, ports: Option<PortRules>) -> Status {
    let (call, mut line) = (Call { order: order.clone(), given_at_ms: 1, probe: None, ports, patience: None, sleep: None }, String::new());
    agent.write_all(format!("{}\n", serde_json::to_string(&call).unwrap()).as_bytes()).await.unwrap();
    agent.read_line(&mut line).await.unwrap();
    serde_json::from_str(&line).unwrap()
}

async fn exchange(client: &mut TcpStream, session: &mut TcpStream) {
    session.write_all(b"hello\n").await.unwrap();
    assert_eq!(read_to(client, "\n").await, "hello\n");
    client.write_all(b"query\n").await.unwrap();
    assert_eq!(read_to(session, "\n").await, "query\n");
}

/// A link to a cluster, and the link back.
async fn links() -> [Link; 2] {
    let (listener, port) = listen().await;
    tokio::spawn(roadstead_relay::serve_relay(listener));
    [1, 2].map(|byte| Link { relay: format!("127.0.0.1:{port}"), key: [byte; 32] })
}

/// A source that forwards, and its target.
async fn moved() -> (Cluster, Cluster) {
    let [link, _] = links().await;
    let (mut source, mut target) = (Cluster::start(Some(&link), None).await, Cluster::start(None, Some(&link)).await);
    target.order(&Order::Pass).await;
    source.until(&FORWARD, |status| status.is_linked).await;
    (source, target)
}

async fn is_closed(client: &mut TcpStream) -> bool {
    client.read(&mut [0]).await.unwrap_or(0) == 0
}

#[tokio::test]
async fn connections_to_both_clusters_wait_for_the_start_in_the_target() {
    let ([there, back], expect) = (links().await, Order::Expect { to: Vec::new() });
    let (mut source, mut target) = (Cluster::start(Some(&there), Some(&back)).await, Cluster::start(Some(&back), Some(&there)).await);
    source.order(&Order::Pass).await;
    target.until(&expect, |status| status.is_linked).await;
    source.until(&Order::Pass, |status| status.is_linked).await;
    source.serves(&mut send(target.port, "").await).await;

    source.order(&Order::Hold).await;
    let mut clients = [send(source.port, "a").await, send(target.port, "b").await];
    source.until(&Order::Hold, |status| status.held == 2).await;
    source.rules.from.clear();
    source.order(&Order::Follow { to: Vec::new(), hostname: String::new() }).await;
    target.until(&expect, |status| status.held == 2).await;
    target.rules.to = None;
    target.order(&Order::Pass).await;
    for _ in &clients {
        let (mut session, _) = target.application.accept().await.unwrap();
        let byte = session.read_u8().await.unwrap();
        session.write_u8(byte).await.unwrap();
    }
    assert_eq!([clients[0].read_u8().await.unwrap(), clients[1].read_u8().await.unwrap()], *b"ab");
}

#[tokio::test]
async fn a_drain_ends_no_session_and_an_abort_releases_to_the_source() {
    let mut source = Cluster::start(None, None).await;
    let mut early = send(source.port, "").await;
    let mut session = source.serves(&mut early).await;
    assert_eq!(source.until(&Order::Hold, |status| status.drained.is_some()).await.drained, Some(1));
    exchange(&mut early, &mut session).await;
    let (mut held, gone) = (send(source.port, "").await, send(source.port, "").await);
    source.until(&Order::Hold, |status| status.held == 2).await;
    drop(gone);
    source.until(&Order::Hold, |status| status.held == 1).await;
    source.order(&Order::Pass).await;
    source.serves(&mut held).await;
}

#[tokio::test]
async fn a_pod_of_the_tenant_is_not_held_once_its_address_is_known() {
    let mut source = Cluster::start(None, None).await;
    source.order(&Order::Hold).await;
    let mut client = send(source.port, "").await;
    source.until(&Order::Hold, |status| status.held == 1).await;
    source.rules.own = vec![[127, 0, 0, 1].into()];
    source.order(&Order::Hold).await;
    source.serves(&mut client).await;
}

#[tokio::test]
async fn the_target_refuses_a_client_that_only_the_source_still_admits() {
    let (source, mut target) = moved().await;
    target.serves(&mut send(source.port, "").await).await;
    target.rules.open[0].clients = vec!["192.0.2.0/24".parse().unwrap()];
    target.order(&Order::Pass).await;
    assert!(is_closed(&mut send(source.port, "").await).await);
}

#[tokio::test]
async fn a_link_that_is_removed_keeps_its_sessions_and_takes_no_further_one() {
    let (mut source, mut target) = moved().await;
    let mut client = send(source.port, "").await;
    let mut session = target.serves(&mut client).await;
    target.rules.from.clear();
    target.order(&Order::Pass).await;
    let _later = send(source.port, "").await;
    source.until(&FORWARD, |status| status.held == 1).await;
    exchange(&mut client, &mut session).await;
    assert_eq!(target.order(&Order::Pass).await.connections, 1);
}

#[tokio::test]
async fn a_reset_at_either_end_reaches_the_other_as_a_reset() {
    let (source, target) = moved().await;
    for is_client in [true, false] {
        let mut client = send(source.port, "").await;
        let session = target.serves(&mut client).await;
        let (broken, mut other) = if is_client { (client, session) } else { (session, client) };
        broken.set_zero_linger().unwrap();
        drop(broken);
        assert_eq!(other.read(&mut [0]).await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    }
}

#[tokio::test]
async fn a_stranger_at_the_relay_becomes_neither_sender_nor_receiver() {
    let ([link, _], [other, _]) = (links().await, links().await);
    let other = Link { key: [3; 32], ..other };
    let (mut source, mut target) = (Cluster::start(Some(&link), None).await, Cluster::start(None, Some(&other)).await);
    target.order(&Order::Pass).await;
    source.order(&FORWARD).await;
    let _client = send(source.port, "secret").await;
    // A relay knows all meetings, and can join two gates that do not belong together.
    let meet = async |link: &Link, is_source| roadstead_relay::meet(&link.relay, crate::link::meeting(link), is_source).await.unwrap();
    let _ended_or_failed = tokio::io::copy_bidirectional(&mut meet(&link, false).await, &mut meet(&other, true).await).await;
    assert!(!source.until(&FORWARD, |status| status.held == 1).await.is_linked);
    assert_eq!(target.order(&Order::Pass).await.connections, 0);
}

#[tokio::test]
async fn all_bytes_arrive_after_the_client_has_closed_its_side_and_a_stalled_connection_blocks_no_other() {
    let (source, target) = moved().await;
    let (mut client, bytes) = (send(source.port, "").await, Vec::from_iter((0..16_u32 << 20).map(|number| (number % 251) as u8)));
    let mut session = target.serves(&mut client).await;
    let upload = async {
        client.write_all(&bytes).await.and(client.shutdown().await).unwrap();
        let mut answer = Vec::new();
        client.read_to_end(&mut answer).await.map(|_| answer).unwrap()
    };
    let echo = async {
        target.serves(&mut send(source.port, "").await).await;
        let mut received = Vec::new();
        session.read_to_end(&mut received).await.unwrap();
        session.write_all(&received).await.and(session.shutdown().await).unwrap();
    };
    assert!(tokio::join!(upload, echo).0 == bytes);
}

#[tokio::test]
async fn a_gate_that_forwards_takes_connections_after_its_signal() {
    let (Cluster { port, stop, .. }, target) = moved().await;
    drop(stop);
    for _ in 0..3 {
        target.serves(&mut send(port, "").await).await;
    }
}

#[tokio::test]
async fn gates_keep_their_own_ports_when_they_get_the_rules_of_their_successors() {
    let (mut source, mut target) = moved().await;
    for (cluster, order) in [(&mut source, FORWARD), (&mut target, Order::Pass)] {
        cluster.rules.open[0].port = 1;
        cluster.order(&order).await;
    }
    target.serves(&mut send(source.port, "").await).await;
}

#[tokio::test]
async fn connections_wait_for_the_successor_of_the_targets_gate() {
    let (mut source, target) = moved().await;
    let link = target.rules.from[0].clone();
    drop(target.stop);
    source.until(&FORWARD, |status| !status.is_linked).await;
    let mut client = send(source.port, "").await;
    source.until(&FORWARD, |status| status.held == 1).await;
    let mut successor = Cluster::start(None, Some(&link)).await;
    successor.order(&Order::Pass).await;
    successor.serves(&mut client).await;
}

#[tokio::test]
async fn a_session_keeps_the_gate_in_use_but_a_health_check_does_not() {
    let (mut source, target) = moved().await;
    let idle = source.until(&FORWARD, |status| status.idle_ms > 20).await.idle_ms;
    let check = send(source.port, "").await;
    drop((target.application.accept().await.unwrap(), check));
    assert!(source.until(&FORWARD, |status| status.connections == 0).await.idle_ms >= idle);
    let mut client = send(source.port, "").await;
    let _session = target.serves(&mut client).await;
    assert_eq!(source.order(&FORWARD).await.idle_ms, 0);
}

#[tokio::test]
async fn two_gates_that_forward_to_each_other_end_the_loop() {
    let [there, back] = links().await;
    let (mut one, mut other) = (Cluster::start(Some(&there), Some(&back)).await, Cluster::start(Some(&back), Some(&there)).await);
    one.order(&FORWARD).await;
    other.order(&FORWARD).await;
    assert!(is_closed(&mut send(one.port, "").await).await);
}
