//! Real clouds, through a management cluster with Cluster API. Roadstead never calls the API of a cloud.
//!
//! In reading order: [`manifest`] (a new Cluster), [`status`] (the state of a Cluster), [`clusters`], `node_pools` and [`provider_errors`]
//! (calls to the management cluster), [`access`] (connects to a rented cluster), `add_ons`, `agent` and `clearing` (calls to a rented
//! cluster), this module (the [`Cloud`]).

pub mod manifest;
pub mod status;
pub mod clusters;
mod node_pools;
pub mod provider_errors;
pub mod access;
mod add_ons;
mod agent;
mod clearing;

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kube::Api;
use roadstead_api::v1;
use roadstead_client::{Client, Context, ErrorKind};
use roadstead_core::spill::{Action, Contents, Rented, Seen};
use roadstead_documents::template::{ClusterTemplate, Template};
use serde_json::Value;

use self::clusters::Clusters;
use self::manifest::{FLEET_LABEL, KUBECONFIG_ANNOTATION, POOL_LABEL, name};
use super::cloud::{ActionError, Cloud, Job, Sighting, Sightings};
use crate::check::rented::RentedCheck;
use crate::error::Error;
use crate::join::settings::AgentSettings;

/// Interval at which secrets, add-ons and the agent are applied again, so that they follow their originals and new classes.
const EQUIP_EVERY: Duration = Duration::from_secs(600);
/// The same interval until the agent has connected. Two processes may have written different tokens.
const EQUIP_EVERY_WITHOUT_AGENT: Duration = Duration::from_secs(30);
/// A cluster that cannot be cleared for this long is deleted nevertheless, because it costs more than what it leaves behind.
const CLEAR_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub type Connect = Box<dyn Fn(&Context) -> Result<Client, roadstead_client::Error>>;

/// How `roadstead spill` reaches the management cluster and the rented clusters.
pub struct Settings {
    /// Client of the management cluster.
    pub management: kube::Client,
    /// Namespace of Clusters, ClusterClasses, add-ons and template secrets.
    pub namespace: String,
    /// Programs that the kubeconfigs of rented clusters may run.
    pub credential_programs: Vec<String>,
    /// Addresses and certificates of the placement service.
    pub context: Context,
    /// Creates a client for `context`. It is called for each cluster, because the certificate's files may have been renewed.
    pub connect: Connect,
    /// Receives notes and warnings for people, each of them once.
    pub notify: fn(&str),
}

/// What this process has done in a cluster. Losing it only repeats work.
#[derive(Debug, Default)]
struct Memory {
    equipped_at: Option<Instant>,
    check: RentedCheck,
    /// Whether only the check keeps the cluster from being ready.
    awaits_check: bool,
    clearing_since: Option<Instant>,
    is_cleared: bool,
    /// Why the last attempt to equip or clear the cluster did not finish.
    waits_for: Option<String>,
    /// Notes that were sent.
    notes: BTreeSet<String>,
}

/// The clouds of a management cluster.
pub struct ClusterApi {
    settings: Settings,
    clusters: Clusters,
    /// By the UID of the Cluster.
    memory: RefCell<BTreeMap<String, Memory>>,
}

impl ClusterApi {
    /// Connects at the first call.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self { clusters: Clusters::new(&settings.management, &settings.namespace), settings, memory: RefCell::default() }
    }

    /// Creates a Cluster, if everything exists that the template names. A dry run changes nothing.
    ///
    /// # Errors
    /// The template cannot be used, or the management cluster does not answer.
    pub async fn create(&self, job: Job<'_>, nodes: u32, dry_run: bool) -> Result<(), ActionError> {
        let template = template_of(job).map_err(ActionError::Refused)?;
        // Do not pay for a cluster that could not be equipped.
        add_ons::read(&self.settings.management, &self.settings.namespace, &template).await.map_err(|failure| match failure.kind {
            ErrorKind::Unavailable => ActionError::Failed(failure),
            _ => ActionError::Refused(status::one_line(&failure.message)),
        })?;
        let class = self.clusters.class(&template.cluster_class).await?;
        for warning in node_pools::warnings(&self.settings.management, &self.settings.namespace, &class, &template).await {
            (self.settings.notify)(&format!("warning: pool/{}: {warning}", job.order.pool));
        }
        self.clusters.create(job, &template, nodes, dry_run).await
    }

    fn memory(&self, cluster: &Value) -> RefMut<'_, Memory> {
        RefMut::map(self.memory.borrow_mut(), |all| all.entry(uid(cluster).to_owned()).or_default())
    }

    fn note_once(&self, cluster: &Value, text: &str) {
        if self.memory(cluster).notes.insert(text.to_owned()) {
            (self.settings.notify)(&format!("cluster/{}: {text}", name(cluster)));
        }
    }

    fn seen(&self, cluster: &Value, orders: &v1::ListOrdersResponse) -> Seen {
        let order = orders.orders.iter().find(|order| order.name == name(cluster));
        if !manifest::is_own(cluster, &orders.fleet, order) {
            if cluster["metadata"]["labels"][FLEET_LABEL].is_string() {
                let adopt = format!("if this service was restored from that one, set the label {FLEET_LABEL}={}", orders.fleet);
                self.note_once(cluster, &format!("warning: it belongs to another placement service, and is left alone; {adopt}"));
            }
            return Seen::Foreign;
        }
        let mut seen = status::seen(cluster, jiff::Timestamp::now());
        if let Seen::Present(rented) = &mut seen {
            self.memory(cluster).add_to(rented, order.is_some_and(|order| order.has_agent));
            self.memory(cluster).hold_for_check(rented, order);
        }
        seen
    }

    /// Adds the providers' errors to the clusters that lack something. If these errors cannot be read, orders still end by their time limit.
    async fn add_provider_errors(&self, sightings: &mut Sightings<Value>) {
        let is_short = |seen: &Seen| matches!(seen, Seen::Present(rented) if status::is_short(rented));
        let short: Vec<&Value> = sightings.values().filter(|one| is_short(&one.seen)).map(|one| &one.handle).collect();
        if short.is_empty() {
            return;
        }
        let names: Vec<&str> = short.iter().map(|cluster| name(cluster)).collect();
        let errors = provider_errors::read(&self.settings.management, &self.settings.namespace, &names).await.unwrap_or_else(|failure| {
            let warning = format!("warning: the errors of its provider are not known: {}", failure.message);
            short.iter().for_each(|cluster| self.note_once(cluster, &warning));
            Vec::new()
        });
        for (name, sighting) in sightings {
            if let Seen::Present(rented) = &mut sighting.seen {
                status::add_errors(rented, name, &errors);
            }
        }
    }

    async fn connect(&self, cluster: &Value) -> Result<kube::Client, Error> {
        let Settings { management, namespace, credential_programs, .. } = &self.settings;
        let secret = cluster["metadata"]["annotations"][KUBECONFIG_ANNOTATION].as_str();
        let secret = secret.ok_or_else(|| Error::failed(format!("the Cluster has lost its annotation {KUBECONFIG_ANNOTATION}")))?;
        access::connect(&Api::namespaced(management.clone(), namespace), secret, credential_programs).await
    }

    /// Returns what the cluster waits for; `None` if it is equipped.
    async fn equip(&self, job: Job<'_>, cluster: &Value) -> Result<Option<String>, Error> {
        let Settings { management, namespace, context, connect, .. } = &self.settings;
        let template = template_of(job).map_err(Error::failed)?;
        let rented = self.connect(cluster).await?;
        if let Some(waits_for) = add_ons::apply(&rented, &add_ons::read(management, namespace, &template).await?).await? {
            return Ok(Some(format!("waiting for an add-on: {waits_for}")));
        }
        // The agent comes last, because its settings are detected from the ingress controller and the storage drivers.
        let (service, settings) = (connect(context)?, AgentSettings::from_flags(&template.join).map_err(Error::failed)?);
        for note in agent::install((&service, context), &rented, &job.order.name, settings).await? {
            self.note_once(cluster, &format!("note: {note}"));
        }
        self.memory(cluster).equipped_at = Some(Instant::now());
        Ok(None)
    }

    /// Begins the check of an equipped cluster, unless a check runs or has just failed.
    async fn check(&self, job: Job<'_>, cluster: &Value) -> Result<(), Error> {
        if self.memory(cluster).check.is_due() {
            let (service, rented) = ((self.settings.connect)(&self.settings.context)?, self.connect(cluster).await?);
            let cloud = service.pools(false).await?.into_iter().find(|pool| pool.name == job.order.pool).and_then(|pool| pool.spec?.cloud);
            // Such a pool was stored by a release without checks, and must keep working.
            let only_warns = cloud.is_some_and(|cloud| cloud.isolation() == v1::Isolation::Unspecified);
            self.memory(cluster).check.begin(service, rented, job.order.name.clone(), only_warns, self.settings.notify);
        }
        Ok(())
    }

    /// Returns what the cluster waits for; `None` if it is cleared.
    async fn clear(&self, cluster: &Value) -> Result<Option<String>, Error> {
        // A check must not create disks or load balancers after the cluster was cleared.
        self.memory(cluster).check = RentedCheck::default();
        let since = *self.memory(cluster).clearing_since.get_or_insert_with(Instant::now);
        if since.elapsed() > CLEAR_TIMEOUT {
            let why = self.memory(cluster).waits_for.clone().unwrap_or_default();
            self.note_once(cluster, &format!("warning: it cannot be cleared ({why}): look for its load balancers and disks in the cloud"));
        } else {
            let left = clearing::clear(&self.connect(cluster).await?).await?;
            if let Some(first) = left.going.first() {
                return Ok(Some(format!("waiting until {first} is gone")));
            }
            for volume in left.kept {
                self.note_once(cluster, &format!("warning: the disk of {volume} is not deleted with the cluster, and may still be billed"));
            }
        }
        self.memory(cluster).is_cleared = true;
        Ok(None)
    }

    /// Keeps the result of [`Self::equip`] or [`Self::clear`] for the next report.
    fn remember(&self, cluster: &Value, result: Result<Option<String>, Error>) -> Result<(), ActionError> {
        let waits_for = result.as_ref().map_or_else(|failure| Some(failure.message.as_str()), Option::as_deref);
        self.memory(cluster).waits_for = waits_for.map(status::one_line);
        Ok(result.map(drop)?)
    }
}

impl Memory {
    /// A new cluster counts as equipped only after its check.
    fn hold_for_check(&mut self, rented: &mut Rented, order: Option<&v1::Order>) {
        let is_new = order.is_some_and(|order| order.has_agent && order.stage() == v1::OrderStage::Ordered);
        let obstacle = self.check.obstacle().filter(|_| is_new && rented.is_available && rented.contents == Contents::Equipped);
        self.awaits_check = obstacle.is_some();
        if let Some(obstacle) = obstacle {
            (rented.contents, rented.message) = (Contents::Unchecked, status::one_line(&obstacle));
        }
    }

    fn add_to(&self, rented: &mut Rented, has_agent: bool) {
        let every = if has_agent { EQUIP_EVERY } else { EQUIP_EVERY_WITHOUT_AGENT };
        if self.is_cleared {
            rented.contents = Contents::Cleared;
        } else if self.equipped_at.is_some_and(|at| at.elapsed() < every) {
            rented.contents = Contents::Equipped;
        }
        if let Some(waits_for) = self.waits_for.as_ref().filter(|_| rented.trouble.is_none()) {
            rented.message.clone_from(waits_for);
        }
    }
}

impl Cloud for ClusterApi {
    /// The Cluster as it was read.
    type Handle = Value;

    async fn look(&self, orders: &v1::ListOrdersResponse) -> Result<Sightings<Value>, Error> {
        let clusters = self.clusters.list().await?;
        self.memory.borrow_mut().retain(|known, _| clusters.iter().any(|cluster| uid(cluster) == known));
        let sighting = |cluster: Value| {
            let pool = cluster["metadata"]["labels"][POOL_LABEL].as_str().unwrap_or_default().to_owned();
            (name(&cluster).to_owned(), Sighting { pool, seen: self.seen(&cluster, orders), handle: cluster })
        };
        let mut sightings: Sightings<Value> = clusters.into_iter().map(sighting).collect();
        self.add_provider_errors(&mut sightings).await;
        Ok(sightings)
    }

    async fn act(&self, job: Job<'_>, cluster: Option<&Value>, action: Action) -> Result<(), ActionError> {
        match (action, cluster) {
            (Action::Create(nodes), _) => self.create(job, nodes, false).await,
            (Action::Resize(nodes), Some(cluster)) => self.clusters.resize(cluster, nodes).await,
            (Action::Equip, Some(cluster)) if self.memory(cluster).awaits_check => Ok(self.check(job, cluster).await?),
            (Action::Equip, Some(cluster)) => self.remember(cluster, self.equip(job, cluster).await),
            (Action::Clear, Some(cluster)) => self.remember(cluster, self.clear(cluster).await),
            (Action::Delete, Some(cluster)) => Ok(self.clusters.delete(cluster).await?),
            (Action::Resize(_) | Action::Equip | Action::Clear | Action::Delete, None) => Err(Error::failed("the Cluster is gone").into()),
        }
    }
}

fn uid(cluster: &Value) -> &str {
    cluster["metadata"]["uid"].as_str().unwrap_or_default()
}

/// The template of an order's pool.
///
/// # Errors
/// The template is not valid, or is not for Cluster API.
pub fn template_of(job: Job<'_>) -> Result<Box<ClusterTemplate>, String> {
    let pool = &job.order.pool;
    let invalid = |why| format!("the template of pool/{pool} is not valid: {why}");
    match Template::parse(job.template).map_err(invalid)? {
        Template::ClusterApi(template) => AgentSettings::from_flags(&template.join).map(|_| template).map_err(invalid),
        Template::Model(_) => Err(format!("pool/{pool} has a template for the model cloud, which only `roadstead dev` has")),
    }
}
