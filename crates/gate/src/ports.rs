//! The ports of a gate that carry no HTTP. New connections to an open port are held and forwarded like requests. The gate does not know their
//! protocol, so it never ends one: the application does that when it stops.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tracing::warn;

use crate::entry::{MAX_HOPS, Takes};
use crate::flight::{Flight, Flights};
use crate::gate::Gate;
use crate::held::Limits;
use crate::link::{self, Arrival, Join, Sender, Unsent};
use crate::order::{Link, Order, PortRules};
use crate::server::ACCEPT_PAUSE;
use crate::splice::{End, splice};
use crate::upstream::Backend;

/// How long a drain waits for connections. Sessions may never end, and each second prolongs the stop.
const DRAIN_WITHIN: Duration = Duration::from_secs(3);
/// The memory of a held connection. Its bytes are not read.
pub(crate) const HELD_BYTES: usize = 2 << 10;

/// What the connections of all open ports share.
struct Shared {
    /// The gate of each port, and its application as `host:port`.
    gates: BTreeMap<u16, (Gate, String)>,
    rules: watch::Sender<PortRules>,
    /// Has one receiver for each connection.
    connections: watch::Sender<()>,
    /// When a connection has last ended whose client had sent a byte.
    used_at: Mutex<Instant>,
    /// Whether one has since [`OpenPorts::take_use`].
    was_used: AtomicBool,
}

/// The open ports of a gate.
pub(crate) struct OpenPorts {
    shared: Arc<Shared>,
    order: Option<Order>,
    sender: Option<(Sender, AbortHandle)>,
    /// Each link that this gate accepts, with its connected senders. When these are dropped, they can open no further connection.
    receivers: Vec<(Link, AbortHandle, Flights)>,
    tasks: JoinSet<()>,
    is_closed: bool,
}

impl OpenPorts {
    pub(crate) fn start(ports: Vec<(TcpListener, String)>, limits: Limits) -> io::Result<Self> {
        let numbers = ports.iter().map(|(listener, _)| Ok(listener.local_addr()?.port())).collect::<io::Result<Vec<_>>>()?;
        let gates = numbers.iter().zip(&ports).map(|(port, (_, application))| (*port, (Gate::new(limits), application.clone()))).collect();
        let (rules, connections, mut tasks) = (watch::Sender::default(), watch::Sender::default(), JoinSet::new());
        let shared = Arc::new(Shared { gates, rules, connections, used_at: Mutex::new(Instant::now()), was_used: AtomicBool::new(false) });
        for (port, (listener, _)) in numbers.into_iter().zip(ports) {
            let shared = shared.clone();
            tasks.spawn(accept(listener, move |client| shared.clone().serve(port, client)));
        }
        Ok(Self { shared, order: None, sender: None, receivers: Vec::new(), tasks, is_closed: false })
    }

    pub(crate) fn follow(&mut self, order: &Order, rules: Option<PortRules>) {
        let mut has_new_sender = false;
        if let Some(mut rules) = rules.filter(|_| !self.is_closed) {
            // The rules for a successor with other ports arrive while this pod still gets connections.
            for open in rules.open.iter_mut().filter(|open| !self.shared.gates.contains_key(&open.port)) {
                open.port = self.shared.rules.borrow().open.iter().find(|own| own.name == open.name).map_or(open.port, |own| own.port);
            }
            has_new_sender = self.shared.rules.borrow().to != rules.to;
            if has_new_sender {
                self.send_to(rules.to.clone());
            }
            self.receive_from(&rules.from);
            self.shared.rules.send_if_modified(|present| std::mem::replace(present, rules.clone()) != rules);
        }
        if self.order.replace(order.clone()).as_ref() == Some(order) && !has_new_sender {
            return;
        }
        for (gate, application) in self.shared.gates.values() {
            match (order, &self.sender) {
                (Order::Pass, _) => gate.pass(application),
                (Order::Hold, _) | (Order::Expect { .. } | Order::Follow { .. }, None) => gate.hold(),
                (Order::Refuse, _) | (Order::Forward { .. }, None) => gate.refuse(),
                (Order::Expect { .. }, Some((sender, _))) => gate.forward_by_link(sender.clone(), Takes::Direct),
                (Order::Follow { .. } | Order::Forward { .. }, Some((sender, _))) => gate.forward_by_link(sender.clone(), Takes::All),
            }
        }
    }

    fn send_to(&mut self, link: Option<Link>) {
        let sender = link.map(Sender::new).map(|(sender, connect)| (sender, self.tasks.spawn(connect)));
        if let Some((_, earlier)) = std::mem::replace(&mut self.sender, sender) {
            earlier.abort();
        }
    }

    fn receive_from(&mut self, links: &[Link]) {
        self.receivers.extract_if(.., |(link, ..)| !links.contains(link)).for_each(|(_, task, _)| task.abort());
        while self.tasks.try_join_next().is_some() {}
        for link in links {
            if self.receivers.iter().all(|(known, ..)| known != link) {
                let (shared, senders) = (self.shared.clone(), Flights::default());
                let receive = link::receive(link.clone(), senders.begin(), move |arrival| shared.clone().receive(arrival));
                self.receivers.push((link.clone(), self.tasks.spawn(receive), senders));
            }
        }
    }

    /// Waits a moment for the connections that are open now. Returns how many have not ended.
    pub(crate) fn drain(&self) -> impl Future<Output = usize> + use<> {
        let drains: JoinSet<usize> = self.shared.gates.values().map(|(gate, _)| gate.drain_flights(DRAIN_WITHIN)).collect();
        async { drains.join_all().await.into_iter().sum() }
    }

    pub(crate) fn forwards(&self) -> bool {
        matches!(self.order, Some(Order::Forward { .. }))
    }

    /// Takes no further connections. The future completes when the open ones have ended.
    pub(crate) fn close(&mut self) -> impl Future<Output = ()> + use<> {
        self.is_closed = true;
        self.tasks.abort_all();
        self.receivers.clear();
        let shared = self.shared.clone();
        async move { shared.connections.closed().await }
    }

    pub(crate) fn held(&self) -> usize {
        self.shared.gates.values().map(|(gate, _)| gate.held()).sum()
    }

    pub(crate) fn connections(&self) -> usize {
        self.shared.connections.receiver_count()
    }

    /// See [`crate::Status::is_used`].
    pub(crate) fn take_use(&self) -> bool {
        (self.connections() > 0) | self.shared.was_used.swap(false, Ordering::SeqCst)
    }

    pub(crate) fn is_linked(&self) -> bool {
        self.sender.as_ref().is_some_and(|(sender, _)| sender.is_connected())
    }

    /// See [`crate::Status::idle_ms`].
    pub(crate) fn idle_ms(&self) -> u64 {
        let idle = || self.shared.used_at.lock().unwrap_or_else(PoisonError::into_inner).elapsed();
        if self.connections() == 0 { u64::try_from(idle().as_millis()).unwrap_or(u64::MAX) } else { 0 }
    }
}

impl Shared {
    /// Serves a client that has connected to the gate's pod. Network policies have admitted it.
    async fn serve(self: Arc<Self>, port: u16, client: TcpStream) -> io::Result<()> {
        let (_counted, address) = (self.connections.subscribe(), client.peer_addr()?.ip().to_canonical());
        let mut rules = self.rules.subscribe();
        let gives_up = async {
            if client.peek(&mut [0]).await.is_ok_and(|bytes| bytes > 0) {
                std::future::pending::<()>().await;
            }
        };
        let connected = tokio::select! {
            biased;
            _ = async { rules.wait_for(|rules| rules.own.contains(&address)).await.map(drop) } => None,
            () = gives_up => return Ok(()),
            connected = self.connect(port, address, 0) => Some(connected.ok_or(io::ErrorKind::ConnectionRefused)?),
        };
        let Some((backend, _flight)) = connected else { return pass(client, &self.gates[&port].1).await };
        self.join(End::Socket(client), backend).await;
        Ok(())
    }

    /// Connects a client that another gate forwards.
    async fn receive(self: Arc<Self>, Arrival { port, client, hops }: Arrival) -> Option<Join> {
        let counted = self.connections.subscribe();
        let port = {
            let rules = self.rules.borrow();
            rules.open.iter().find(|open| open.name == port && open.clients.iter().any(|block| block.contains(&client)))?.port
        };
        let (backend, flight) = self.connect(port, client, hops).await?;
        Some(Box::new(move |stream| {
            tokio::spawn(async move {
                let _until_the_end = (counted, flight);
                if let Ok(stream) = stream.await {
                    self.join(End::Link(TokioIo::new(stream)), backend).await;
                }
            });
        }))
    }

    /// Holds a connection for as long as the port's gate says, and connects to its backend. `None` if the connection is refused.
    async fn connect(&self, port: u16, client: IpAddr, hops: u8) -> Option<(End, Flight)> {
        let ((gate, _), mut deadline) = (self.gates.get(&port)?, None);
        loop {
            let (upstream, flight) = gate.admit(hops > 0, || HELD_BYTES, &mut deadline).await.ok()?;
            if let Backend::Link(sender, _) = &upstream.backend {
                let name = self.rules.borrow().open.iter().find(|open| open.port == port && hops < MAX_HOPS)?.name.clone();
                match sender.open(Arrival { port: name, client, hops: hops + 1 }).await {
                    Ok(stream) => return Some((End::Link(stream), flight)),
                    Err(Unsent::Refused) => return None,
                    Err(Unsent::Disconnected) => {}
                }
            } else if let Ok(stream) = upstream.dial().await {
                let _works_without = roadstead_relay::configure(&stream);
                return Some((End::Socket(stream), flight));
            }
            gate.await_backend(upstream);
        }
    }

    async fn join(&self, client: End, backend: End) {
        if splice(client, backend).await {
            self.was_used.store(true, Ordering::SeqCst);
            *self.used_at.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        }
    }
}

/// Passes the connections of a port that is not open on to an application at `host:port`.
pub(crate) async fn pass_connections(listener: TcpListener, to: String) {
    let to: Arc<str> = to.into();
    accept(listener, |client| {
        let to = to.clone();
        async move { pass(client, &to).await }
    })
    .await;
}

pub(crate) async fn pass(client: TcpStream, to: &str) -> io::Result<()> {
    let application = TcpStream::connect(to).await?;
    roadstead_relay::configure(&application)?;
    splice(End::Socket(client), End::Socket(application)).await;
    Ok(())
}

/// Accepts connections until this future is dropped. They outlast it.
pub(crate) async fn accept<F: Future<Output = io::Result<()>> + Send + 'static>(listener: TcpListener, serve: impl Fn(TcpStream) -> F) {
    loop {
        match listener.accept().await {
            // The application's own probes reach only the gate, so the gate must notice a client that has vanished.
            Ok((client, _)) => drop(roadstead_relay::configure(&client).map(|()| tokio::spawn(serve(client)))),
            Err(error) => {
                warn!(%error, "a connection cannot be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
