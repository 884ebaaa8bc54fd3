//! Serves the ports of one tenant in the shared gate.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tracing::warn;

use crate::gate::{Gate, Surroundings};
use crate::held::Limits;
use crate::ports::{HELD_BYTES, accept, pass};
use crate::reach::Reach;
use crate::server::serve_clients;
use crate::sites::{Site, SitePort, Traffic};
use crate::splice::{End, splice};

/// The memory of the held requests of one port. It is a small part of the gate's, so that one tenant cannot displace the others.
const PORT_BYTES: usize = 32 << 20;
/// A connection without a byte counts after this time. Health checks close theirs sooner, and some protocols let the server speak first.
const SILENCE_COUNTS_AFTER: Duration = Duration::from_millis(500);
/// How long a request of the tenant's own pods waits for an application that does not listen.
const OWN_HOLD: Duration = Duration::from_secs(1);

/// A port listens until this value is dropped. Its open connections go on.
struct Listened {
    carries: Traffic,
    /// The application. It may change while requests are held.
    to: watch::Sender<String>,
    gate: Gate,
    /// For the requests of the tenant's own pods.
    inner: Gate,
}

impl Listened {
    fn pass(&self) {
        self.gate.pass(&*self.to.borrow());
    }
}

impl Drop for Listened {
    /// No later order would reach the held requests.
    fn drop(&mut self) {
        self.pass();
    }
}

#[derive(Default)]
pub(crate) struct ServedSite {
    pub(crate) site: Site,
    ports: BTreeMap<u16, Listened>,
    own: watch::Sender<Vec<IpAddr>>,
    reach: Reach,
}

impl ServedSite {
    /// Opens and closes ports, and holds or passes. A port that cannot be opened is tried again by the next call.
    pub(crate) async fn follow(&mut self, site: Site, addresses: &[IpAddr], surroundings: &Surroundings) {
        if site.ports != self.site.ports {
            self.reach = Reach::default();
        }
        self.ports.retain(|number, known| site.ports.get(number).is_some_and(|port| port.carries == known.carries));
        self.own.send_replace(site.own.clone());
        for (number, port) in &site.ports {
            if !self.ports.contains_key(number) {
                let sockets: Vec<SocketAddr> = addresses.iter().map(|address| SocketAddr::new(*address, *number)).collect();
                let listener = TcpListener::bind(&sockets[..]).await.inspect_err(|error| warn!(%error, number, "a port cannot be opened"));
                let Ok(listener) = listener else { continue };
                let limits = Limits { bytes: PORT_BYTES, ..Limits::default() };
                self.ports.insert(*number, self.listen(listener, port, Gate::within(limits, surroundings.clone())));
            }
            let Listened { to, gate, inner, .. } = &self.ports[number];
            to.send_replace(port.to.clone());
            inner.pass(&port.to);
            gate.set_hold_time(Duration::from_secs(site.hold_s));
            gate.set_sleep(Some(site.sleep.clone()));
            if site.sleep.is_asleep { gate.hold() } else { gate.pass(&port.to) }
        }
        self.site = site;
    }

    fn listen(&self, listener: TcpListener, port: &SitePort, gate: Gate) -> Listened {
        let ((sender, to), own, outer) = (watch::channel(port.to.clone()), self.own.subscribe(), gate.clone());
        let (mut closed, inner) = (to.clone(), Gate::new(Limits { time: OWN_HOLD, ..Limits::default() }));
        let stop = async move { while closed.changed().await.is_ok() {} };
        if port.carries == Traffic::Requests {
            let inner = inner.clone();
            let gate_of = move |client, _: &str| Some(if own.borrow().contains(&client) { inner.clone() } else { outer.clone() });
            tokio::spawn(serve_clients(listener, gate_of, stop));
        } else {
            let is_held = port.carries == Traffic::Connections;
            let serve = move |client| {
                let (gate, own, to) = (outer.clone(), own.clone(), to.borrow().clone());
                async move { if is_held { serve_connection(client, &gate, own, &to).await } else { pass(client, &to).await } }
            };
            tokio::spawn(async move {
                tokio::select! {
                    () = accept(listener, serve) => {}
                    () = stop => {}
                }
            });
        }
        Listened { carries: port.carries, to: sender, gate, inner }
    }

    /// Lets held traffic go on as soon as the application accepts it.
    pub(crate) fn pass(&self) {
        self.ports.values().for_each(Listened::pass);
    }

    pub(crate) fn gates(&self) -> impl Iterator<Item = &Gate> {
        self.ports.values().map(|it| &it.gate)
    }

    pub(crate) fn try_application(&mut self) {
        if self.is_cut_off() {
            let of = |traffic| self.site.ports.values().filter(move |port| port.carries == traffic).map(|port| &port.to);
            self.reach.attempt(of(Traffic::Requests), of(Traffic::Connections));
        }
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        !self.site.sleep.is_asleep && !self.reach.is_proved()
    }

    pub(crate) fn is_deaf(&self) -> bool {
        self.ports.len() < self.site.ports.len()
    }
}

async fn serve_connection(client: TcpStream, gate: &Gate, own: watch::Receiver<Vec<IpAddr>>, to: &str) -> io::Result<()> {
    let address = client.peer_addr()?.ip().to_canonical();
    // The agent may learn the address of a new pod after the pod has connected.
    let is_own = || async {
        if own.clone().wait_for(|own| own.contains(&address)).await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    let mut used = None;
    let connect = async {
        if !gate.passes() {
            if let Ok(Ok(0) | Err(_)) = tokio::time::timeout(SILENCE_COUNTS_AFTER, client.peek(&mut [0])).await {
                return None;
            }
            used = Some(gate.begin_use());
        }
        let mut deadline = None;
        loop {
            let (upstream, flight) = gate.admit(false, || HELD_BYTES, &mut deadline).await.ok()?;
            if let Ok(stream) = upstream.dial().await {
                return Some((stream, flight));
            }
            used.get_or_insert_with(|| gate.begin_use());
            gate.await_backend(upstream);
        }
    };
    let connected = tokio::select! {
        biased;
        () = is_own() => None,
        connected = connect => Some(connected.ok_or(io::ErrorKind::ConnectionRefused)?),
    };
    let Some((backend, _flight)) = connected else {
        drop(used);
        return pass(client, to).await;
    };
    roadstead_relay::configure(&backend)?;
    let count = async {
        tokio::time::sleep(SILENCE_COUNTS_AFTER).await;
        let open = (used, gate.begin_use());
        is_own().await;
        drop(open);
        std::future::pending().await
    };
    let has_sent = tokio::select! {
        has_sent = splice(End::Socket(client), End::Socket(backend)) => has_sent,
        never = count => never,
    };
    drop((has_sent && !own.borrow().contains(&address)).then(|| gate.begin_use()));
    Ok(())
}
