//! A gate in a pod of its own, which takes the place of the application behind the tenant's Service, and follows the agent's orders.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::entry::{Destination, Entry, Takes};
use crate::gate::Gate;
use crate::held::Limits;
use crate::order::{Call, Order, Probe, Status};
use crate::server::{ACCEPT_PAUSE, serve};

/// How long a drain waits for the requests in flight. New requests are held meanwhile, so the time is a small part of their limit.
const DRAIN_WITHIN: Duration = Duration::from_secs(10);
/// How long an answer waits for the end of a drain. An abort reaches the gate only afterwards.
const ANSWER_WITHIN: Duration = Duration::from_millis(100);
/// An agent that has sent nothing for this time is gone.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// How often the file with the order is read while no agent is connected.
const READ_EVERY: Duration = Duration::from_secs(1);

/// The sockets and settings of a gate in a pod.
#[derive(Debug)]
pub struct Pod {
    /// Accepts the tenant's requests.
    pub requests: TcpListener,
    /// The application, as `host:port`.
    pub application: String,
    pub limits: Limits,
    /// How long a hold outlasts the agent's connection. The application may be shutting down, and the next agent goes on with the stop.
    pub holds_alone_for: Duration,
    /// The Service's other ports, each with the `host:port` to which its connections are passed. They are neither held nor forwarded.
    pub other_ports: Vec<(TcpListener, String)>,
    /// Accepts the agent. Callers are not checked, so it must listen on loopback.
    pub control: TcpListener,
    /// The file with a [`Call`], for the time in which no agent is connected.
    pub order_file: PathBuf,
    /// The ports and certificates of entries. Orders name the addresses.
    pub entries: Destination,
}

impl Pod {
    /// Serves until `stop` completes and all open requests are answered.
    ///
    /// # Errors
    /// TLS cannot be set up.
    pub async fn run(self, stop: impl Future<Output = ()>) -> io::Result<()> {
        let Self { requests, application, limits, holds_alone_for, other_ports, control, order_file, entries } = self;
        let (gate, entries) = (Gate::new(limits), Entry::new(entries).map_err(io::Error::other)?);
        let (_, drained) = watch::channel(None);
        let mut orders = Orders {
            gate: gate.clone(),
            application,
            entries,
            order_file,
            holds_alone_for,
            present: None,
            called_at_ms: 0,
            drained,
            probes: JoinSet::new(),
        };
        orders.follow(Order::Pass);
        orders.read_file();
        let mut tasks = JoinSet::new();
        tasks.spawn(orders.take(control));
        for (listener, to) in other_ports {
            tasks.spawn(pass_connections(listener, to));
        }
        let (for_all, mut streams) = (gate.clone(), JoinSet::new());
        let stop = async {
            stop.await;
            streams.spawn(gate.take_flights().drain(DRAIN_WITHIN));
        };
        serve(requests, move |_| Some(for_all.clone()), stop).await;
        streams.join_all().await;
        Ok(())
    }
}

struct Orders {
    gate: Gate,
    application: String,
    entries: Entry,
    order_file: PathBuf,
    holds_alone_for: Duration,
    present: Option<Order>,
    /// The time of the last order that an agent has sent.
    called_at_ms: i64,
    /// See [`Status::drained`].
    drained: watch::Receiver<Option<usize>>,
    probes: JoinSet<bool>,
}

impl Orders {
    /// A new connection replaces the earlier one, because it comes from the agent that is active now.
    async fn take(mut self, control: TcpListener) {
        let mut agent = None;
        loop {
            let attend = async {
                if let Some(stream) = agent.take() {
                    let _ended = self.answer(stream).await;
                    if self.present == Some(Order::Hold) {
                        tokio::time::sleep(self.holds_alone_for).await;
                        self.follow(Order::Pass);
                    }
                }
                loop {
                    tokio::time::sleep(READ_EVERY).await;
                    self.read_file();
                }
            };
            let accept = async {
                loop {
                    match control.accept().await {
                        Ok((stream, _)) => return stream,
                        Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                    }
                }
            };
            let next = tokio::select! {
                stream = accept => stream,
                never = attend => never,
            };
            agent = Some(next);
        }
    }

    async fn answer(&mut self, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let (from_agent, mut to_agent) = stream.into_split();
        let mut lines = BufReader::new(from_agent).lines();
        while let Some(line) = tokio::time::timeout(SILENT_AFTER, lines.next_line()).await?? {
            let Call { order, given_at_ms, probe } = serde_json::from_str(&line)?;
            self.called_at_ms = given_at_ms;
            self.follow(order);
            self.probe(probe);
            // Without a drain, the channel is closed, and the wait ends at once.
            let _over_or_not = tokio::time::timeout(ANSWER_WITHIN, self.drained.wait_for(Option::is_some)).await.map(drop);
            let (gate, drained) = (&self.gate, *self.drained.borrow());
            let status = Status { held: gate.held(), entered: gate.entered(), idle_ms: gate.idle_ms(), drained };
            to_agent.write_all(format!("{}\n", serde_json::to_string(&status)?).as_bytes()).await?;
        }
        Ok(())
    }

    fn read_file(&mut self) {
        let call = std::fs::read(&self.order_file).ok().and_then(|bytes| serde_json::from_slice::<Call>(&bytes).ok());
        if let Some(call) = call.filter(|call| call.given_at_ms > self.called_at_ms) {
            self.follow(call.order.unattended());
        }
    }

    fn follow(&mut self, order: Order) {
        if self.present.as_ref() == Some(&order) {
            return;
        }
        info!(?order, held = self.gate.held(), "following an order");
        let (drained, receiver) = watch::channel(None);
        match order.clone() {
            Order::Pass => self.gate.pass(&self.application),
            Order::Hold => {
                self.gate.hold();
                let flights = self.gate.take_flights();
                tokio::spawn(async move { drained.send(Some(flights.drain(DRAIN_WITHIN).await)) });
            }
            Order::Refuse => self.gate.refuse(),
            Order::Expect { to } => self.gate.forward(self.entries.at(to, Takes::Direct)),
            Order::Follow { to, hostname } => self.gate.forward(self.entries.at(to, Takes::AfterProbe(hostname))),
            Order::Forward { to } => self.gate.forward(self.entries.at(to, Takes::All)),
        }
        (self.present, self.drained) = (Some(order), receiver);
    }

    /// Sends a probe unless one is under way. The gate counts the probe when it arrives, so the answer does not matter.
    fn probe(&mut self, probe: Option<Probe>) {
        while self.probes.try_join_next().is_some() {}
        if let Some(Probe { addresses, hostname }) = probe.filter(|_| self.probes.is_empty()) {
            let entry = self.entries.at(addresses, Takes::All);
            self.probes.spawn(async move { entry.reaches_gate(&hostname).await });
        }
    }
}

async fn pass_connections(listener: TcpListener, to: String) {
    let (to, mut connections): (Arc<str>, _) = (to.into(), JoinSet::new());
    loop {
        match listener.accept().await {
            Ok((client, _)) => drop(connections.spawn(pass_connection(client, to.clone()))),
            Err(error) => {
                warn!(%error, "a connection cannot be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn pass_connection(mut client: TcpStream, to: Arc<str>) -> io::Result<()> {
    let mut application = TcpStream::connect(&*to).await?;
    client.set_nodelay(true).and(application.set_nodelay(true))?;
    tokio::io::copy_bidirectional(&mut client, &mut application).await.map(drop)
}
