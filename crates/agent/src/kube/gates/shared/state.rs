//! What the agent wants of the shared gate, and what it knows of the gate's pods and of the slices. Sends no requests.
//!
//! The slices are the only stored state. A new agent reads all sites from them, so the gate also serves tenants that no intent names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use roadstead_class::{Carries, SharedPort};
use roadstead_core::model::TenantId;
use roadstead_gate::{Limits, Site, SitePort, Sleep, Traffic, Update, Usage};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::blocks::{self, Audience};
use crate::kube::object::labels::parse_tenant;

/// A pod that has not reported for this time leaves the path, because nothing would wake the tenants whose requests it holds.
const SILENT_AFTER: Duration = Duration::from_secs(10);

/// The pause after a failed write doubles, within these bounds.
const RETRY_AFTER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

#[derive(Default)]
pub(super) struct Board {
    state: Mutex<State>,
    pub(super) sites_changed: watch::Sender<()>,
    pub(super) objects_changed: Notify,
    pub(super) requested: watch::Sender<()>,
}

impl Board {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A port of a Service, and the gate's port for it. Slices store this value, so fields are only added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Route {
    pub(crate) service: String,
    pub(crate) name: String,
    pub(crate) app_protocol: Option<String>,
    pub(crate) port: u16,
    to: String,
    carries: Traffic,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) audience: Audience,
}

/// Namespace and name.
pub(super) type SliceId = (String, String);

/// The EndpointSlice of one Service and one family of addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slice {
    pub(super) tenant: TenantId,
    pub(super) routes: Vec<Route>,
    pub(super) is_ipv6: bool,
    /// With the name of each address's pod.
    pub(super) addresses: Vec<(IpAddr, String)>,
}

pub(super) struct GatePod {
    pub(super) addresses: Vec<IpAddr>,
    pub(super) is_ready: bool,
    pub(super) is_ending: bool,
    pub(super) trouble: Option<String>,
    /// The last report, while the pod is connected.
    pub(super) usage: Option<Usage>,
    pub(super) heard_at: Instant,
}

#[derive(Default)]
struct Tenant {
    namespace: String,
    routes: Vec<Route>,
    site: Site,
    /// The numbers of the updates that have changed the site last, its ports last, and have begun its hold.
    changed_in: u64,
    routed_in: u64,
    held_in: u64,
    /// The last update after which a pod has reported a use.
    used_in: Option<u64>,
    /// Whether slices should exist; `None` while no task looks after the tenant, and its slices stay as they are.
    is_published: Option<bool>,
    /// Why a slice cannot be written, since when, and when that was last tried.
    problem: Option<(String, Instant, Instant)>,
}

/// Whether the cluster's entry follows slices to the gate. If it does not, each attempt may fail requests, so one tenant tries for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Proof {
    #[default]
    Unknown,
    TriedBy(TenantId, Instant),
    Refuted(Instant),
    Given,
}

#[derive(Default)]
pub(crate) struct State {
    tenants: BTreeMap<TenantId, Tenant>,
    /// Counts the changes of sites.
    pub(super) number: u64,
    /// Counts the changes of the wanted slices.
    pub(super) publications: u64,
    /// `None` until they are listed.
    pub(super) pods: Option<BTreeMap<String, GatePod>>,
    pub(super) slices: Option<BTreeMap<SliceId, Slice>>,
    pub(super) used: BTreeSet<TenantId>,
    /// The objects of the gate itself; empty until a tenant needs it.
    pub(super) workload: Vec<Value>,
    /// The UID of the gate's Deployment; empty until it is applied. It changes if the namespace was deleted, with the tenants' policies in it.
    pub(crate) uid: String,
    pub(crate) proof: Proof,
    /// See [`blocks`]. It is known before anything is listed.
    pub(super) needs_blocks: bool,
    /// Why the gate cannot be started, watched or reached.
    pub(super) problem: Option<String>,
}

impl State {
    /// Adds the tenants of existing slices.
    pub(super) fn set_slices(&mut self, slices: BTreeMap<SliceId, Slice>) {
        for ((namespace, _), slice) in slices.iter().filter(|_| self.slices.is_none()) {
            let tenant = self.tenants.entry(slice.tenant).or_default();
            let new: Vec<Route> = slice.routes.iter().filter(|route| !tenant.routes.contains(route)).cloned().collect();
            tenant.routes.extend(new);
            tenant.namespace.clone_from(namespace);
            tenant.site = Site { ports: site_ports(&tenant.routes), hold_s: Limits::default().time.as_secs(), ..Site::default() };
        }
        self.slices = Some(slices);
    }

    /// Whether the existing slices and pods are known.
    pub(crate) fn is_listed(&self) -> bool {
        self.slices.is_some() && self.pods.is_some()
    }

    pub(crate) fn knows(&self, id: TenantId) -> bool {
        self.tenants.contains_key(&id)
    }

    fn audience(&self, port: &SharedPort) -> Audience {
        self.needs_blocks.then(|| blocks::audience(port))
    }

    fn route_of(&self, id: TenantId, port: &SharedPort) -> Option<&Route> {
        self.tenants.get(&id)?.routes.iter().find(|route| route.service == port.service && route.name == port.name)
    }

    /// Whether [`Self::route`] would replace one of the tenant's ports.
    pub(crate) fn changes_ports(&self, id: TenantId, ports: &[SharedPort]) -> bool {
        ports.iter().any(|port| self.route_of(id, port).is_some_and(|route| route.audience != self.audience(port)))
    }

    /// Gives each port a port of the gate. A port keeps the one that it has, unless its audience has changed. `None` if none is free.
    pub(crate) fn route(&mut self, id: TenantId, namespace: &str, ports: &[SharedPort]) -> Option<Vec<Route>> {
        let all = self.tenants.values().flat_map(|tenant| &tenant.routes);
        let mut taken: BTreeMap<u16, Audience> = all.map(|route| (route.port, route.audience.clone())).collect();
        let route = |it: &SharedPort| {
            let audience = self.audience(it);
            let own = self.route_of(id, it).filter(|route| route.audience == audience).map(|route| route.port);
            let port = own.or_else(|| blocks::choose(&taken, &audience, id.0))?;
            taken.insert(port, audience.clone());
            let carries = match it.carries {
                Carries::Requests => Traffic::Requests,
                Carries::Connections => Traffic::Connections,
                Carries::Other => Traffic::Other,
            };
            Some(Route {
                service: it.service.clone(),
                name: it.name.clone(),
                app_protocol: it.app_protocol.clone(),
                port,
                to: it.to.clone(),
                carries,
                audience,
            })
        };
        let routes: Vec<Route> = ports.iter().filter_map(route).collect();
        let tenant = self.tenants.entry(id).or_default();
        tenant.site.hold_s = tenant.site.hold_s.max(Limits::default().time.as_secs());
        if tenant.routes != routes {
            (self.number, self.publications) = (self.number + 1, self.publications + 1);
            (tenant.changed_in, tenant.routed_in, tenant.site.ports) = (self.number, self.number, site_ports(&routes));
            (tenant.namespace, tenant.routes) = (namespace.to_owned(), routes.clone());
        }
        tenant.is_published.get_or_insert(self.slices.iter().flatten().any(|(_, slice)| slice.tenant == id));
        Some(routes).filter(|routes| routes.len() == ports.len())
    }

    /// Sets what the gate does with a known tenant's traffic.
    pub(crate) fn set_site(&mut self, id: TenantId, sleep: Sleep, hold_s: u64, own: Vec<IpAddr>) {
        let Some(tenant) = self.tenants.get_mut(&id) else { return };
        if (&tenant.site.sleep, tenant.site.hold_s, &tenant.site.own) != (&sleep, hold_s, &own) {
            self.number += 1;
            tenant.held_in = if tenant.site.sleep.is_asleep { tenant.held_in } else { self.number };
            (tenant.changed_in, tenant.site.sleep, tenant.site.hold_s, tenant.site.own) = (self.number, sleep, hold_s, own);
        }
    }

    pub(crate) fn publish(&mut self, id: TenantId, is_published: bool) {
        if let Some(tenant) = self.tenants.get_mut(&id).filter(|tenant| tenant.is_published != Some(is_published)) {
            (tenant.is_published, tenant.problem, tenant.used_in) = (Some(is_published), None, None);
            self.publications += 1;
        }
    }

    /// Leaves a tenant's site open for as long as it has slices.
    pub(crate) fn let_go(&mut self, id: TenantId) {
        if let Some(tenant) = self.tenants.get_mut(&id) {
            (self.number, self.publications) = (self.number + 1, self.publications + 1);
            (tenant.is_published, tenant.site.sleep.is_asleep, tenant.changed_in) = (None, false, self.number);
        }
        self.used.remove(&id);
    }

    pub(crate) fn has_slices(&self, id: TenantId) -> bool {
        self.slices_of(id).next().is_some()
    }

    fn slices_of(&self, id: TenantId) -> impl Iterator<Item = &Slice> {
        let namespace = self.tenants.get(&id).map(|tenant| &tenant.namespace).zip(self.slices.as_ref());
        let all = namespace.map(|(name, slices)| slices.range((name.clone(), String::new())..).take_while(move |(it, _)| it.0 == *name));
        all.into_iter().flatten().map(|(_, slice)| slice)
    }

    /// Whether each port of a tenant has a slice with an address.
    pub(crate) fn is_in_slices(&self, id: TenantId) -> bool {
        let is_listed = |route| self.slices_of(id).any(|slice| slice.routes.contains(route) && !slice.addresses.is_empty());
        self.tenants.get(&id).is_some_and(|tenant| tenant.routes.iter().all(is_listed))
    }

    /// The pods to which the slices should lead. A pod that does not report serves awake tenants, which is better than no pod.
    fn serving(&self) -> Vec<(&String, &GatePod)> {
        let rank = |pod: &GatePod| (pod.is_ending, pod.heard_at.elapsed() >= SILENT_AFTER);
        let ready = || self.pods.iter().flatten().filter(|(_, pod)| pod.is_ready);
        let best = ready().map(|(_, pod)| rank(pod)).min();
        ready().filter(|(_, pod)| Some(rank(pod)) == best).collect()
    }

    pub(crate) fn has_pods(&self) -> bool {
        !self.serving().is_empty()
    }

    /// Whether all pods that get requests report them, and follow this update.
    fn is_confirmed(&self, number: u64) -> bool {
        let (serving, mut connected) = (self.serving(), self.pods.iter().flatten().filter_map(|(_, pod)| pod.usage.as_ref()));
        !serving.is_empty() && serving.iter().all(|(_, pod)| pod.usage.is_some()) && connected.all(|usage| usage.number >= number)
    }

    /// Whether all pods listen on a tenant's ports, and report its use.
    pub(crate) fn listens_for(&self, id: TenantId) -> bool {
        self.tenants.get(&id).is_some_and(|tenant| self.is_confirmed(tenant.routed_in)) && !self.is_reported(id, |usage| &usage.deaf)
    }

    /// Whether a pod has yet to connect to an awake tenant.
    pub(crate) fn is_cut_off(&self, id: TenantId) -> bool {
        self.is_reported(id, |usage| &usage.cut_off)
    }

    fn is_reported(&self, id: TenantId, list: fn(&Usage) -> &Vec<String>) -> bool {
        self.pods.iter().flatten().filter_map(|(_, pod)| pod.usage.as_ref()).flat_map(list).any(|it| parse_tenant(it) == Some(id))
    }

    /// Whether all pods hold a tenant's traffic, and have seen none since.
    pub(crate) fn is_quiet(&self, id: TenantId) -> bool {
        // A pod that has left the path may still have open connections.
        let all_report = self.pods.iter().flatten().all(|(_, pod)| pod.usage.is_some() || !pod.is_ready || pod.is_ending);
        self.tenants
            .get(&id)
            .is_some_and(|it| all_report && it.site.sleep.is_asleep && self.is_confirmed(it.held_in) && it.used_in < Some(it.held_in))
    }

    /// Whether a client has reached a tenant through its present slices.
    pub(crate) fn was_used(&self, id: TenantId) -> bool {
        self.tenants.get(&id).is_some_and(|tenant| tenant.used_in.is_some())
    }

    /// What may keep the gate from serving a tenant.
    pub(crate) fn problem_of(&self, id: TenantId) -> Option<String> {
        let of_pod = || self.pods.iter().flatten().find_map(|(_, pod)| pod.trouble.clone());
        self.tenants.get(&id).and_then(|tenant| Some(tenant.problem.as_ref()?.0.clone())).or_else(of_pod).or_else(|| self.problem.clone())
    }

    /// What a pod does not have yet. `sent` has the change of each site that it was sent last.
    pub(super) fn update(&self, sent: &mut BTreeMap<TenantId, u64>) -> Update {
        let gone = sent.extract_if(.., |id, _| !self.tenants.contains_key(id)).map(|(id, _)| (id.to_string(), None));
        let mut sites: BTreeMap<_, _> = gone.collect();
        let changed = self.tenants.iter().filter(|(id, tenant)| sent.insert(**id, tenant.changed_in) != Some(tenant.changed_in));
        sites.extend(changed.map(|(id, tenant)| (id.to_string(), Some(tenant.site.clone()))));
        Update { number: self.number, sites }
    }

    /// Returns whether a sleeping tenant has got a request.
    pub(super) fn receive(&mut self, pod: &str, usage: Usage) -> bool {
        let mut is_requested = false;
        for id in usage.used.iter().filter_map(|name| parse_tenant(name)) {
            if let Some(tenant) = self.tenants.get_mut(&id) {
                tenant.used_in = tenant.used_in.max(Some(usage.number));
                is_requested |= self.used.insert(id) && tenant.site.sleep.is_asleep;
            }
        }
        if let Some(pod) = self.pods.as_mut().and_then(|pods| pods.get_mut(pod)) {
            (pod.usage, pod.heard_at) = (Some(usage), Instant::now());
        }
        is_requested
    }

    /// The slices to write, and with `None` those to delete. Forgets the tenants that nothing leads to any more.
    pub(super) fn slice_changes(&mut self) -> Vec<(SliceId, TenantId, Option<Slice>)> {
        let forgotten: Vec<_> =
            self.tenants.iter().filter(|(id, it)| it.is_published.is_none() && !self.has_slices(**id)).map(|it| *it.0).collect();
        for id in forgotten {
            self.tenants.remove(&id);
        }
        let Some(existing) = self.slices.as_ref().filter(|_| self.is_listed()) else { return Vec::new() };
        let serving = self.serving();
        let of_family = |is_ipv6: bool| -> Vec<(IpAddr, String)> {
            let all = serving.iter().flat_map(|(name, pod)| pod.addresses.iter().map(|address| (*address, (*name).clone())));
            all.filter(|(address, _)| address.is_ipv6() == is_ipv6).collect()
        };
        let (addresses, mut wanted) = ([of_family(false), of_family(true)], BTreeMap::new());
        for (id, tenant) in self.tenants.iter().filter(|(_, tenant)| tenant.is_published != Some(false)) {
            for (route, is_ipv6) in tenant.routes.iter().flat_map(|route| [(route, false), (route, true)]) {
                // ingress-nginx finds a slice only if its name begins with that of the Service.
                let key = (tenant.namespace.clone(), format!("{}-roadstead-{}", route.service, if is_ipv6 { "ipv6" } else { "ipv4" }));
                let addresses = &addresses[usize::from(is_ipv6)];
                if existing.contains_key(&key) || tenant.is_published.is_some() && !addresses.is_empty() {
                    let slice = Slice { tenant: *id, routes: Vec::new(), is_ipv6, addresses: addresses.clone() };
                    wanted.entry(key).or_insert(slice).routes.push(route.clone());
                }
            }
        }
        let is_own = |key: &SliceId, slice: &Slice| self.tenants.get(&slice.tenant).is_some_and(|tenant| tenant.namespace == key.0);
        let gone = existing.iter().filter(|(key, slice)| !wanted.contains_key(*key) && is_own(key, slice));
        let mut changes: Vec<_> = gone.map(|(key, slice)| (key.clone(), slice.tenant, None)).collect();
        changes
            .extend(wanted.into_iter().filter(|(key, slice)| existing.get(key) != Some(slice)).map(|(key, it)| (key, it.tenant, Some(it))));
        let rests =
            |(_, since, tried): &(String, Instant, Instant)| tried.elapsed() < (*tried - *since).clamp(RETRY_AFTER.0, RETRY_AFTER.1);
        changes.retain(|(_, id, _)| !self.tenants[id].problem.as_ref().is_some_and(rests));
        // Clients of awake tenants notice a missing pod first.
        changes.sort_by_key(|(_, id, _)| self.tenants[id].site.sleep.is_asleep);
        changes
    }

    pub(super) fn written(&mut self, key: SliceId, id: TenantId, result: Result<Option<Slice>, String>) {
        if let Some(tenant) = self.tenants.get_mut(&id) {
            let since = tenant.problem.as_ref().map_or_else(Instant::now, |(_, since, _)| *since);
            tenant.problem = result.as_ref().err().map(|why| (why.clone(), since, Instant::now()));
        }
        match (result, &mut self.slices) {
            (Ok(Some(slice)), Some(slices)) => drop(slices.insert(key, slice)),
            (Ok(None), Some(slices)) => drop(slices.remove(&key)),
            (Err(_), _) | (_, None) => {}
        }
    }
}

fn site_ports(routes: &[Route]) -> BTreeMap<u16, SitePort> {
    routes.iter().map(|route| (route.port, SitePort { to: route.to.clone(), carries: route.carries })).collect()
}
