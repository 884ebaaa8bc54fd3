//! The gate that all sleepers of a cluster share. It serves the sites that its agent names, and reports which ones are used.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use crate::gate::Surroundings;
use crate::ports::accept;
use crate::server::ACCEPT_PAUSE;
use crate::site::ServedSite;
use crate::sites::{Site, Update, Usage};

/// The memory of all held requests.
const HELD_BYTES: usize = 256 << 20;
/// An agent that has sent nothing for this time is gone.
const SILENT_AFTER: Duration = Duration::from_secs(10);
/// The shortest time between two messages about requests for sleepers.
const REPORT_PAUSE: Duration = Duration::from_millis(10);
/// How long a gate that ends waits for requests in flight. Shorter than the grace period of its pod.
const END_WITHIN: Duration = Duration::from_secs(120);

/// The sockets and settings of one pod of the shared gate.
#[derive(Debug)]
pub struct SharedPod {
    /// The ports of sites are opened at the first of these addresses that works.
    pub addresses: Vec<IpAddr>,
    /// Accepts the agent. Callers are not checked, so it must listen on loopback.
    pub control: TcpListener,
    /// This port is opened when the gate knows all sites. The pod's readiness probe connects to it.
    pub ready_port: u16,
    /// Keeps the sites, so that a restarted container serves them without an agent.
    pub file: PathBuf,
    /// How long holds outlast the agent. A tenant may have started although no agent is left to say so.
    pub holds_alone_for: Duration,
    /// How long the gate serves on when it should end, until all entries have chosen other pods.
    pub serves_on_for: Duration,
}

struct Sites {
    pod: SharedPod,
    served: BTreeMap<String, ServedSite>,
    surroundings: Surroundings,
    readiness: JoinSet<()>,
}

impl SharedPod {
    /// Serves until some time after `stop` completes.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        // Some container runtimes allow only 1,024 open files by default, and each port takes one.
        let most = getrlimit(Resource::Nofile).maximum;
        let _works_with_fewer = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most });
        let (serves_on_for, stored) = (self.serves_on_for, std::fs::read(&self.file).ok());
        let surroundings = Surroundings { memory: Some(Arc::new(Semaphore::new(HELD_BYTES))), ..Surroundings::default() };
        let mut sites = Sites { pod: self, served: BTreeMap::new(), surroundings, readiness: JoinSet::new() };
        if let Some(update) = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            sites.apply(update, true).await;
        }
        // Held requests need the agent to wake their tenants, and some may arrive until the end.
        let stopped = async {
            stop.await;
            sleep(serves_on_for).await;
        };
        tokio::select! {
            () = sites.attend() => {}
            () = stopped => {}
        }
        let gates: Vec<_> = sites.served.values().flat_map(ServedSite::gates).cloned().collect();
        let ended = async {
            while gates.iter().any(|gate| gate.held() > 0) {
                sleep(ACCEPT_PAUSE).await;
            }
            gates.iter().map(|gate| gate.drain_flights(END_WITHIN)).collect::<JoinSet<_>>().join_all().await;
        };
        tokio::select! {
            () = sites.attend() => {}
            () = ended => {}
        }
    }
}

impl Sites {
    /// Follows one agent after the other. A new connection replaces the earlier one, because it comes from the agent that is active now.
    async fn attend(&mut self) {
        let mut agent = None;
        loop {
            if let Some(stream) = agent.take() {
                agent = self.follow(stream).await.ok();
                continue;
            }
            match timeout(self.pod.holds_alone_for, self.pod.control.accept()).await {
                Ok(Ok((stream, _))) => agent = Some(stream),
                Ok(Err(_)) => sleep(ACCEPT_PAUSE).await,
                Err(_) => self.served.values().for_each(ServedSite::pass),
            }
        }
    }

    /// Returns the connection of the next agent.
    async fn follow(&mut self, stream: TcpStream) -> io::Result<TcpStream> {
        stream.set_nodelay(true)?;
        let (from_agent, mut to_agent) = stream.into_split();
        let (mut lines, mut requested) = (BufReader::new(from_agent).lines(), self.surroundings.requested.subscribe());
        let (mut number, mut silent_at, mut reported_at) = (None, Instant::now() + SILENT_AFTER, Instant::now());
        loop {
            let is_requested = async {
                tokio::time::sleep_until(reported_at + REPORT_PAUSE).await;
                requested.changed().await
            };
            tokio::select! {
                next = self.pod.control.accept() => return Ok(next?.0),
                line = timeout_at(silent_at, lines.next_line()) => {
                    let update: Update = serde_json::from_str(&line??.ok_or(io::ErrorKind::UnexpectedEof)?)?;
                    let is_first = number.replace(update.number).is_none();
                    self.apply(update, is_first).await;
                    self.served.values_mut().for_each(ServedSite::try_application);
                    silent_at = Instant::now() + SILENT_AFTER;
                }
                _ = is_requested, if number.is_some() => {}
            }
            let names =
                |is_wanted: fn(&ServedSite) -> bool| self.served.iter().filter(|it| is_wanted(it.1)).map(|it| it.0.clone()).collect();
            let used = names(|site| site.gates().filter(|gate| gate.take_use()).count() > 0);
            let usage = Usage {
                number: number.unwrap_or_default(),
                used,
                deaf: names(ServedSite::is_deaf),
                cut_off: names(ServedSite::is_cut_off),
            };
            timeout_at(silent_at, to_agent.write_all(format!("{}\n", serde_json::to_string(&usage)?).as_bytes())).await??;
            reported_at = Instant::now();
        }
    }

    async fn apply(&mut self, Update { mut sites, .. }: Update, is_complete: bool) {
        let has_other_ports =
            |(name, new): (&String, &Option<Site>)| self.served.get(name).map(|it| &it.site.ports) != new.as_ref().map(|site| &site.ports);
        let must_store = is_complete || sites.iter().any(has_other_ports);
        self.served.retain(|name, _| sites.get(name).map_or(!is_complete, Option::is_some));
        for (name, served) in self.served.iter().filter(|(_, served)| served.is_deaf()) {
            sites.entry(name.clone()).or_insert_with(|| Some(served.site.clone()));
        }
        for (name, site) in sites.into_iter().filter_map(|(name, site)| Some((name, site?))) {
            self.served.entry(name).or_default().follow(site, &self.pod.addresses, &self.surroundings).await;
        }
        if must_store && let Err(error) = self.store() {
            warn!(%error, "the sites cannot be stored; after a restart, this gate waits for its agent");
        }
        if self.readiness.is_empty() {
            let sockets: Vec<SocketAddr> =
                self.pod.addresses.iter().map(|address| SocketAddr::new(*address, self.pod.ready_port)).collect();
            if let Ok(listener) = TcpListener::bind(&sockets[..]).await {
                info!(sites = self.served.len(), "the gate is ready");
                self.readiness.spawn(accept(listener, |_| async { Ok(()) }));
            }
        }
    }

    /// Stores all sites as awake, because the file is not written when a tenant wakes. Their requests wait for the application anyway.
    fn store(&self) -> io::Result<()> {
        let awake = |served: &ServedSite| {
            let mut site = served.site.clone();
            (site.sleep.is_asleep, site.own) = (false, Vec::new());
            Some(site)
        };
        let update = Update { number: 0, sites: self.served.iter().map(|(name, served)| (name.clone(), awake(served))).collect() };
        let partial = self.pod.file.with_extension("new");
        std::fs::write(&partial, serde_json::to_vec(&update)?)?;
        std::fs::rename(partial, &self.pod.file)
    }
}
