//! A gate in a pod of its own, which takes the place of the application behind the tenant's Service, and follows the agent's orders.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::info;

use crate::drain::DRAIN_WITHIN;
use crate::entry::{Destination, Entry, Takes};
use crate::gate::{Gate, Pause};
use crate::held::Limits;
use crate::order::{Call, Order, PortRules, Probe, Status};
use crate::ports::{OpenPorts, pass_connections};
use crate::reach::Reach;
use crate::server::{ACCEPT_PAUSE, serve};

/// How long a gate that ends waits for streams and for connections to open ports.
const END_WITHIN: Duration = Duration::from_secs(10);
/// How long an answer waits for the end of a drain. An abort reaches the gate only afterwards.
const ANSWER_WITHIN: Duration = Duration::from_millis(100);
/// How often the file with the order is read while no agent is connected.
const READ_EVERY: Duration = Duration::from_secs(1);

/// The sockets and settings of a gate in a pod.
#[derive(Debug)]
pub struct Pod {
    /// Accepts the tenant's requests, for the application at `host:port`. `None` if the tenant has only open ports.
    pub requests: Option<(TcpListener, String)>,
    /// The same for each further Service that routes lead to.
    pub routed: Vec<(TcpListener, String)>,
    /// The same for each open port.
    pub open_ports: Vec<(TcpListener, String)>,
    /// The same for the other ports of the Services. Their connections are neither held nor forwarded.
    pub other_ports: Vec<(TcpListener, String)>,
    pub limits: Limits,
    /// How long a hold outlasts the agent's connection. The application may be shutting down, and the next agent goes on with the stop.
    pub holds_alone_for: Duration,
    /// An agent that has sent nothing for this time is gone.
    pub silent_after: Duration,
    /// How long a gate that should end goes on forwarding. It is replaced in the path, and gets connections until the network has followed.
    pub forwards_on_for: Duration,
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
        let Self { requests, routed, open_ports, limits, holds_alone_for, silent_after, other_ports, control, order_file, entries, .. } =
            self;
        let (gate, entries) = (Gate::new(limits), Entry::new(entries).map_err(io::Error::other)?);
        let ((_, drained), (requests, application)) = (watch::channel(None), requests.unzip());
        let open_addresses = open_ports.iter().map(|(_, to)| to.clone()).collect();
        let ports = Arc::new(Mutex::new(OpenPorts::start(open_ports, limits)?));
        let (further, mut serving) = (routed.iter().map(|(_, to)| (Gate::new(limits), to.clone())).collect::<Vec<_>>(), JoinSet::new());
        let (ending, ended) = watch::channel(());
        for ((listener, to), (gate, _)) in routed.into_iter().zip(&further) {
            serving.spawn(serve_further(listener, to, gate.clone(), ended.clone()));
        }
        let mut orders = Orders {
            further,
            gate: gate.clone(),
            application,
            open_addresses,
            reach: Reach::default(),
            ports: ports.clone(),
            entries,
            order_file,
            holds_alone_for,
            silent_after,
            present: None,
            called_at_ms: 0,
            lull: None,
            drained,
            drain: JoinSet::new(),
            probes: JoinSet::new(),
            loses_https: Arc::default(),
        };
        orders.follow(Order::Pass, None);
        orders.read_file();
        let mut tasks = JoinSet::new();
        tasks.spawn(orders.take(control));
        for (listener, to) in other_ports {
            tasks.spawn(pass_connections(listener, to));
        }
        let (for_all, mut streams) = (gate.clone(), JoinSet::new());
        let stop = async {
            stop.await;
            if lock(&ports).forwards() {
                tokio::time::sleep(self.forwards_on_for).await;
            }
            drop(ending);
            let (requests, connections) = (gate.drain_flights(END_WITHIN), lock(&ports).close());
            streams.spawn(async { drop(tokio::join!(requests, tokio::time::timeout(END_WITHIN, connections))) });
        };
        match requests {
            Some(requests) => serve(requests, move |_| Some(for_all.clone()), stop).await,
            None => stop.await,
        }
        streams.join_all().await;
        serving.join_all().await;
        // Requests that were held at the signal may have become WebSockets since.
        gate.drain(END_WITHIN).await;
        Ok(())
    }
}

/// Serves until the sender of `ended` is dropped. Requests for the Service's own name or address are never held or forwarded, because the tenant's
/// pods may need them to stop or to start.
async fn serve_further(listener: TcpListener, application: String, gate: Gate, mut ended: watch::Receiver<()>) {
    let (inner, outer, mut streams) = (Gate::new(Limits::default()), gate.clone(), JoinSet::new());
    inner.pass(application);
    let is_inner = |host: &str| {
        !host.contains('.') || host.ends_with(".svc") || host.contains(".svc.cluster.") || host.parse::<std::net::IpAddr>().is_ok()
    };
    let both = [inner.clone(), gate];
    let stop = async {
        let _closed = ended.changed().await;
        both.iter().for_each(|gate| drop(streams.spawn(gate.drain_flights(END_WITHIN))));
    };
    serve(listener, move |host| Some(if is_inner(host) { inner.clone() } else { outer.clone() }), stop).await;
    streams.join_all().await;
}

fn lock(ports: &Mutex<OpenPorts>) -> MutexGuard<'_, OpenPorts> {
    ports.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Orders {
    gate: Gate,
    application: Option<String>,
    /// The application's addresses for open ports.
    open_addresses: Vec<String>,
    reach: Reach,
    /// The gate and the application of each further Service.
    further: Vec<(Gate, String)>,
    ports: Arc<Mutex<OpenPorts>>,
    entries: Entry,
    order_file: PathBuf,
    holds_alone_for: Duration,
    silent_after: Duration,
    present: Option<Order>,
    /// The time of the last order that an agent has sent.
    called_at_ms: i64,
    /// The wait before an [`Order::Hold`] is followed. It goes on only while an agent repeats the order.
    lull: Option<Pin<Box<dyn Future<Output = Pause> + Send + Sync>>>,
    /// See [`Status::drained`].
    drained: watch::Receiver<Option<usize>>,
    drain: JoinSet<()>,
    probes: JoinSet<bool>,
    loses_https: Arc<AtomicBool>,
}

impl Orders {
    /// A new connection replaces the earlier one, because it comes from the agent that is active now.
    async fn take(mut self, control: TcpListener) {
        let mut agent = None;
        loop {
            let attend = async {
                if let Some(stream) = agent.take() {
                    let _ended = self.answer(stream).await;
                    self.lull = None;
                    if self.present == Some(Order::Hold) {
                        tokio::time::sleep(self.holds_alone_for).await;
                        self.follow(Order::Pass, None);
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
        while let Some(line) = tokio::time::timeout(self.silent_after, lines.next_line()).await?? {
            let Call { order, given_at_ms, probe, ports, patience, sleep } = serde_json::from_str(&line)?;
            self.gates().for_each(|gate| gate.set_sleep(sleep.clone()));
            self.called_at_ms = given_at_ms;
            self.follow_patiently(order, ports, patience).await;
            self.probe(probe);
            if self.is_cut_off() {
                self.reach.attempt(self.application.iter(), self.open_addresses.iter());
                self.reach.settle(ANSWER_WITHIN).await;
            }
            // Without a drain, the channel is closed, and the wait ends at once.
            let _over_or_not = tokio::time::timeout(ANSWER_WITHIN, self.drained.wait_for(Option::is_some)).await.map(drop);
            let status = self.status();
            to_agent.write_all(format!("{}\n", serde_json::to_string(&status)?).as_bytes()).await?;
        }
        Ok(())
    }

    fn gates(&self) -> impl Iterator<Item = &Gate> {
        std::iter::once(&self.gate).chain(self.further.iter().map(|(gate, _)| gate))
    }

    fn is_cut_off(&self) -> bool {
        self.present == Some(Order::Pass) && !self.reach.is_proved()
    }

    fn status(&self) -> Status {
        let ports = lock(&self.ports);
        Status {
            held: self.gates().map(Gate::held).sum::<usize>() + ports.held(),
            entered: self.gates().map(Gate::entered).sum(),
            idle_ms: self.gates().map(Gate::idle_ms).fold(ports.idle_ms(), u64::min),
            drained: *self.drained.borrow(),
            long_requests: self.gates().map(Gate::long_requests).sum(),
            loses_https: self.loses_https.load(Ordering::Relaxed),
            connections: ports.connections(),
            is_linked: ports.is_linked(),
            is_used: self.gates().filter(|gate| gate.take_use()).count() + usize::from(ports.take_use()) > 0,
            is_cut_off: self.is_cut_off(),
        }
    }

    fn read_file(&mut self) {
        let call = std::fs::read(&self.order_file).ok().and_then(|bytes| serde_json::from_slice::<Call>(&bytes).ok());
        if let Some(call) = call.filter(|call| call.given_at_ms > self.called_at_ms) {
            self.gates().for_each(|gate| gate.set_sleep(call.sleep.clone()));
            self.follow(call.order.unattended(), call.ports);
        }
    }

    async fn follow_patiently(&mut self, order: Order, rules: Option<PortRules>, patience: Option<Duration>) {
        if let Some(patience) = patience.filter(|_| order == Order::Hold && self.present == Some(Order::Pass)) {
            let lull = self.lull.get_or_insert_with(|| Box::pin(self.gate.clone().lull(patience)));
            let Ok(_pause) = tokio::time::timeout(ANSWER_WITHIN, lull).await else { return self.follow(Order::Pass, rules) };
            self.follow(order, rules);
        } else {
            self.follow(order, rules);
        }
        self.lull = None;
    }

    /// Without `rules`, the present ones stay.
    fn follow(&mut self, order: Order, rules: Option<PortRules>) {
        lock(&self.ports).follow(&order, rules);
        if self.present.as_ref() == Some(&order) {
            return;
        }
        info!(?order, held = self.gate.held(), "following an order");
        let (drained, receiver) = watch::channel(None);
        // The application goes on after an abort, and so do its streams.
        if order == Order::Pass {
            self.drain = JoinSet::new();
        }
        let forward =
            |to: &[String], takes: &dyn Fn() -> Takes| self.gates().for_each(|gate| gate.forward(self.entries.at(to.to_vec(), takes())));
        match &order {
            Order::Pass => {
                self.application.iter().for_each(|application| self.gate.pass(application));
                self.further.iter().for_each(|(gate, application)| gate.pass(application));
            }
            // Forwarded requests may be held in the other cluster, and come back. A drain would end them as soon as they are answered.
            Order::Hold if self.present != Some(Order::Pass) => {
                self.gates().for_each(Gate::hold);
                drained.send_replace(Some(0));
            }
            Order::Hold => {
                let (flights, connections) = (self.hold_and_drain(), lock(&self.ports).drain());
                self.drain.spawn(async move {
                    let left = flights.await + connections.await;
                    drained.send_replace(Some(left));
                });
            }
            Order::Refuse => self.gates().for_each(Gate::refuse),
            Order::Expect { to } | Order::Follow { to, .. } if to.is_empty() => self.gates().for_each(Gate::hold),
            Order::Forward { to } if to.is_empty() => self.gates().for_each(Gate::refuse),
            Order::Expect { to } => forward(to, &|| Takes::Direct),
            Order::Follow { to, hostname } => forward(to, &|| Takes::AfterProbe(hostname.clone())),
            Order::Forward { to } => forward(to, &|| Takes::All),
        }
        (self.present, self.drained) = (Some(order), receiver);
    }

    /// Returns the number of requests that outlast the drain. The main Service's requests have ended in the lull, so none of them waits for a
    /// further Service.
    fn hold_and_drain(&self) -> impl Future<Output = usize> + use<> {
        self.gates().for_each(Gate::hold);
        let drains: JoinSet<usize> = self.gates().map(|gate| gate.drain_flights(DRAIN_WITHIN)).collect();
        async move { drains.join_all().await.into_iter().sum() }
    }

    /// Sends a probe unless one is under way. The gate counts the probe when it arrives, so the answer does not matter.
    fn probe(&mut self, probe: Option<Probe>) {
        while self.probes.try_join_next().is_some() {}
        if let Some(Probe { addresses, hostname, source }) = probe.filter(|_| self.probes.is_empty()) {
            let source = (!source.is_empty()).then(|| self.entries.at(source, Takes::All));
            let (entry, loses_https) = (self.entries.at(addresses, Takes::All), self.loses_https.clone());
            self.probes.spawn(async move {
                let has_https = if let Some(source) = source { source.certificate_of(&hostname).await.is_some() } else { false };
                loses_https.store(has_https && entry.certificate_of(&hostname).await != Some(true), Ordering::Relaxed);
                entry.reaches_gate(&hostname).await
            });
        }
    }
}
