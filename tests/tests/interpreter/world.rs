//! A control plane with the agent's interpreter, and tenants whose manifests the tests write. Tests run the agent's rounds one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, bail, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{DynamicObject, Patch, PatchParams, PostParams};
use kube::client::Body;
use kube::config::{AuthInfo, KubeConfigOptions, Kubeconfig};
use kube::core::GroupVersionKind;
use kube::{Api, Client};
use roadstead_agent::interpreter::{ClusterFacts, DesiredTenant, Failed, Interpreter, Uncounted};
use roadstead_agent::kube::copies::MoveSettings;
use roadstead_agent::kube::{Drift, KubeInterpreter, Settings};
use roadstead_class::{Manifest, ObjectId, Rendered, SecretPlan, SecretSource};
use roadstead_core::model::intent::{ClusterIntent, TenantIntent, VolumeIntent};
use roadstead_core::model::{Bytes, Name, Owner, Requests, Revision, Role, ShardId, TenantId, Timestamp};
use roadstead_core::reconcile::{ClusterSeen, Condition, Limits, Memory, Part, Step, TenantSeen, reconcile};
use roadstead_tests::process::until;
use roadstead_tests::testbed::{ControlPlane, Options};
use serde_json::{Value, json};
use tonic::codegen::http::{Method, Request};
use tower::layer::util::Stack;
use tower::util::MapRequestLayer;

use crate::interpreter::faults::Faults;

const GIB: u64 = 1 << 30;

/// A cluster and an agent's interpreter for it.
pub(crate) struct World {
    /// `None` if the caller owns the control plane.
    plane: Option<Arc<ControlPlane>>,
    kubeconfig: PathBuf,
    pub(crate) kube: KubeInterpreter,
    pub(crate) faults: Faults,
    agents: Client,
    client: Client,
    counts: Arc<Counts>,
    detached: Detached,
}

/// Options of an agent. By default the agent is an administrator of the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentOptions {
    pub(crate) drift: Drift,
    /// A file with a token. If set, the agent uses this token instead of a certificate.
    pub(crate) token_file: Option<PathBuf>,
    /// The user that the agent impersonates.
    pub(crate) user: Option<String>,
    pub(crate) moves: Option<MoveSettings>,
}

/// Numbers of requests of the interpreter, without watches and the lists with which watches begin.
#[derive(Default)]
struct Counts {
    all: AtomicU64,
    writes: AtomicU64,
}

impl World {
    pub(crate) async fn start(options: Options) -> Result<Self> {
        let plane = Arc::new(ControlPlane::start(options).await?);
        let world = Self::in_cluster(&plane).await?;
        Ok(Self { plane: Some(plane), ..world })
    }

    /// Uses a running cluster.
    pub(crate) async fn in_cluster(plane: &ControlPlane) -> Result<Self> {
        let client = plane.client().await?;
        for namespace in ["agent", "templates"] {
            let body = json!({"metadata": {"name": namespace}});
            let namespaces: Api<k8s_openapi::api::core::v1::Namespace> = Api::all(client.clone());
            namespaces.create(&PostParams::default(), &serde_json::from_value(body)?).await?;
        }
        let template = json!({"metadata": {"name": "shared-smtp"}, "stringData": {"password": "old"}});
        let secrets: Api<k8s_openapi::api::core::v1::Secret> = Api::namespaced(client.clone(), "templates");
        secrets.create(&PostParams::default(), &serde_json::from_value(template)?).await?;
        Self::of(plane.kubeconfig().to_owned(), client, &AgentOptions::default()).await
    }

    async fn of(kubeconfig: PathBuf, client: Client, options: &AgentOptions) -> Result<Self> {
        let (counts, faults) = (Arc::new(Counts::default()), Faults::default());
        let agents = agent_client(&kubeconfig, &counts, &faults, options).await?;
        let detached = Detached::default();
        let kube = interpreter(agents.clone(), options, detached.clone());
        Ok(Self { plane: None, kubeconfig, kube, faults, agents, client, counts, detached })
    }

    /// Starts another agent for the same cluster.
    pub(crate) async fn another_agent(&self) -> Result<Self> {
        self.another_agent_with(&AgentOptions::default()).await
    }

    /// Like [`World::another_agent`], with options.
    pub(crate) async fn another_agent_with(&self, options: &AgentOptions) -> Result<Self> {
        let other = Self::of(self.kubeconfig.clone(), self.client.clone(), options).await?;
        Ok(Self { plane: self.plane.clone(), ..other })
    }

    /// The control plane that [`World::start`] has started.
    pub(crate) fn plane(&self) -> &ControlPlane {
        self.plane.as_deref().expect("the world has started its control plane")
    }

    /// The interpreter's client.
    pub(crate) fn agent_client(&self) -> Client {
        self.agents.clone()
    }

    /// A client of the test, without faults.
    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    /// Number of requests that the interpreter has sent so far, without those of its watches.
    pub(crate) fn requests(&self) -> u64 {
        self.counts.all.load(Ordering::SeqCst)
    }

    /// Number of writes that the interpreter has sent so far.
    pub(crate) fn writes(&self) -> u64 {
        self.counts.writes.load(Ordering::SeqCst)
    }

    /// The volumes that no tenant uses any more, as last reported by the interpreter.
    pub(crate) fn detached(&self) -> BTreeSet<Box<str>> {
        self.detached.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes a tenant's rendered objects, as a new class version does.
    pub(crate) fn change(&self, job: &mut DesiredTenant, change: impl FnOnce(&mut Rendered)) {
        let rendered = job.rendered.as_mut().expect("the tenant is rendered");
        let rendered = Arc::make_mut(rendered);
        change(rendered);
        rendered.digest.push('+');
    }

    /// Runs one round of an agent: observes the tenant, decides, and executes the actions. Returns the tenant's condition before the
    /// actions.
    pub(crate) async fn step(&self, job: &DesiredTenant) -> Result<Condition> {
        let seen = until("the tenant can be observed", || async { Ok(self.kube.observe(job)?) }).await?;
        let (_, step) = self.decide(job, seen);
        for action in &step.actions {
            // Without optimisation, a test has one copy of this large future on its stack for each call.
            match Box::pin(self.kube.execute(job, action)).await {
                Ok(()) => {}
                Err(Failed::Transient { .. } | Failed::Throttled { .. }) => break,
                Err(Failed::Refused(why)) => bail!("{action:?}: {why}"),
            }
        }
        Ok(step.condition)
    }

    /// Decides the next step of a tenant from an observation.
    pub(crate) fn decide(&self, job: &DesiredTenant, seen: TenantSeen) -> (TenantId, Step) {
        let intent = ClusterIntent { generation: Revision::default(), tenants: vec![job.intent.clone()] };
        let seen = ClusterSeen { generation: Revision::default(), tenants: BTreeMap::from([(job.intent.id, seen)]) };
        let round = reconcile(&intent, &seen, &Limits::default(), &mut Memory::default(), Timestamp::default());
        round.steps.into_iter().next().expect("every tenant of an intent has a step")
    }

    /// Waits until the interpreter's watches know the tenant's objects.
    pub(crate) async fn until_seen(&self, job: &DesiredTenant) -> Result<()> {
        until("the tenant can be observed", || async { Ok(self.kube.observe(job).map(drop)?) }).await
    }

    /// Repeats rounds until the tenant has this condition.
    pub(crate) async fn until_condition(&self, job: &DesiredTenant, condition: &Condition) -> Result<()> {
        until("the tenant has the expected condition", || async {
            let is = self.step(job).await?;
            ensure!(is == *condition, "the condition is {is:?} instead of {condition:?}");
            Ok(())
        })
        .await
    }

    /// Repeats rounds until the reason in the tenant's condition contains this text.
    pub(crate) async fn until_reason(&self, job: &DesiredTenant, text: &str) -> Result<()> {
        until("the condition has the expected reason", || async {
            let why = match self.step(job).await? {
                Condition::Progressing(why) | Condition::Blocked(why) => why,
                other => format!("{other:?}"),
            };
            ensure!(why.contains(text), "the reason is `{why}` instead of `{text}`");
            Ok(())
        })
        .await
    }

    /// Repeats rounds until an action is refused with a message that contains this text.
    pub(crate) async fn until_refused(&self, job: &DesiredTenant, text: &str) -> Result<()> {
        until("an action is refused", || async {
            match self.step(job).await {
                Ok(condition) => bail!("the condition is {condition:?}, and no action is refused with `{text}`"),
                Err(error) => ensure!(error.to_string().contains(text), "an action is refused with `{error}` instead of `{text}`"),
            }
            Ok(())
        })
        .await
    }

    /// Repeats rounds until `holds` returns `true`.
    pub(crate) async fn step_until<F: Future<Output = Result<bool>>>(
        &self,
        what: &str,
        job: &DesiredTenant,
        holds: impl Fn() -> F,
    ) -> Result<()> {
        until(what, || async {
            self.step(job).await?;
            ensure!(holds().await?, "the condition does not hold");
            Ok(())
        })
        .await
    }

    /// Creates a cluster-scoped object.
    pub(crate) async fn create(&self, group: &str, version: &str, kind: &str, body: &Value) -> Result<()> {
        let (resource, _) = kube::discovery::pinned_kind(&self.client, &GroupVersionKind::gvk(group, version, kind)).await?;
        let api: Api<DynamicObject> = Api::all_with(self.client.clone(), &resource);
        api.create(&PostParams::default(), &serde_json::from_value(body.clone())?).await?;
        Ok(())
    }
}

async fn agent_client(kubeconfig: &Path, counts: &Arc<Counts>, faults: &Faults, options: &AgentOptions) -> Result<Client> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    let mut config = kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    config.auth_info.impersonate.clone_from(&options.user);
    if let Some(file) = &options.token_file {
        config.auth_info = AuthInfo { token_file: Some(file.display().to_string()), ..AuthInfo::default() };
    }
    let counts = counts.clone();
    let count = MapRequestLayer::new(move |request: Request<Body>| {
        let query = request.uri().query().unwrap_or_default();
        // A watch, or the list with which a watch begins.
        let watches = ["watch=true", "watch=1", "limit=500"].iter().any(|part| query.contains(part));
        if !watches || request.method() != Method::GET {
            counts.all.fetch_add(1, Ordering::SeqCst);
            counts.writes.fetch_add(u64::from(request.method() != Method::GET), Ordering::SeqCst);
        }
        request
    });
    Ok(roadstead_agent::kube::client_through(config, &Stack::new(faults.clone(), count))?)
}

/// The names that [`World::detached`] returns.
type Detached = Arc<Mutex<BTreeSet<Box<str>>>>;

fn interpreter(client: Client, options: &AgentOptions, detached: Detached) -> KubeInterpreter {
    let (_, facts) = tokio::sync::watch::channel(Some(ClusterFacts::default()));
    let settings = Settings {
        client,
        // The interpreter finds the kinds of a tenant's objects when it first needs them.
        kinds: BTreeSet::new(),
        own_namespace: "agent".to_owned(),
        template_namespace: "templates".to_owned(),
        drift: options.drift,
        allows_logs: true,
        facts,
        on_uncounted: Box::new(move |others| {
            if let Uncounted::Volumes(volumes) = others {
                *detached.lock().unwrap_or_else(PoisonError::into_inner) = volumes;
            }
        }),
        moves: options.moves.clone(),
        pull_secret: None,
    };
    KubeInterpreter::start(settings)
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text).expect("the name is valid")
}

/// An object of a tenant, with the tenant's label.
pub(crate) fn manifest(namespace: &str, tenant: u64, api_version: &str, kind: &str, name: &str, body: Value) -> Manifest {
    let mut body = body;
    body["apiVersion"] = json!(api_version);
    body["kind"] = json!(kind);
    body["metadata"] = json!({"name": name, "namespace": namespace, "labels": {"roadstead.dev/tenant": format!("{tenant:016x}")}});
    Manifest { id: ObjectId { api_version: api_version.to_owned(), kind: kind.to_owned(), name: name.to_owned() }, body }
}

/// Sets the status of a Deployment of two pods as its controller would, with this number of ready pods.
pub(crate) async fn ready(deployments: &Api<Deployment>, name: &str, pods: u32) -> Result<()> {
    let generation = deployments.get(name).await?.metadata.generation;
    let ready =
        json!({"observedGeneration": generation, "replicas": 2, "updatedReplicas": 2, "readyReplicas": pods, "availableReplicas": pods});
    deployments.patch_status(name, &PatchParams::default(), &Patch::Merge(json!({"status": ready}))).await?;
    Ok(())
}

/// A Deployment of two pods that use a copied secret.
pub(crate) fn deployment(namespace: &str, tenant: u64) -> Manifest {
    let container = json!({"name": "web", "image": "shop:1", "envFrom": [{"secretRef": {"name": "smtp"}}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "64Mi"}}});
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}});
    let spec = json!({"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": template});
    manifest(namespace, tenant, "apps/v1", "Deployment", "web", json!({"spec": spec}))
}

pub(crate) fn job(namespace: &str, tenant: u64, name: &str) -> Manifest {
    let container = json!({"name": "job", "image": "shop:1", "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "64Mi"}}});
    let template = json!({"spec": {"restartPolicy": "Never", "containers": [container]}});
    manifest(namespace, tenant, "batch/v1", "Job", name, json!({"spec": {"template": template}}))
}

pub(crate) fn secret(namespace: &str, tenant: u64) -> SecretPlan {
    let source = SecretSource::Generate { keys: BTreeMap::from([("password".to_owned(), 32)]) };
    let manifest = manifest(namespace, tenant, "v1", "Secret", "db", json!({"type": "Opaque"}));
    SecretPlan { manifest, source, texts: BTreeMap::new(), restart_on_change: false }
}

/// A tenant with objects of each part (bounds, secrets, workloads, routes) and a volume.
pub(crate) fn tenant(id: u64, namespace: &str, role: Role) -> DesiredTenant {
    let space = json!({"metadata": {"labels": {}}});
    let mut space = manifest(namespace, id, "v1", "Namespace", namespace, space);
    space.body["metadata"] = json!({"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "baseline"}});
    let of = |api_version: &str, kind: &str, name: &str, body: Value| manifest(namespace, id, api_version, kind, name, body);
    let bounds = vec![of("v1", "ResourceQuota", "bounds", json!({"spec": {"hard": {"pods": "20", "requests.cpu": "4000m"}}}))];
    let workloads = vec![
        of("v1", "ConfigMap", "settings", json!({"data": {"requests": "1000m"}})),
        of("v1", "Service", "web", json!({"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}})),
        deployment(namespace, id),
    ];
    let rule = json!({"host": "a.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}]}});
    let routes = vec![of("networking.k8s.io/v1", "Ingress", "web", json!({"spec": {"rules": [rule]}}))];
    let smtp = SecretPlan {
        manifest: of("v1", "Secret", "smtp", json!({"type": "Opaque"})),
        source: SecretSource::Copy { from: "shared-smtp".to_owned() },
        texts: BTreeMap::new(),
        restart_on_change: true,
    };
    let claim =
        json!({"spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "resources": {"requests": {"storage": "1Gi"}}}});
    let rendered = Rendered {
        digest: format!("{namespace}-1"),
        namespace: space,
        parts: BTreeMap::from([(Part::Bounds, bounds), (Part::Workloads, workloads), (Part::Routes, routes)]),
        secrets: vec![smtp, secret(namespace, id)],
        volumes: BTreeMap::from([(name("data"), of("v1", "PersistentVolumeClaim", "data", claim))]),
        ..Rendered::default()
    };
    let intent = TenantIntent {
        id: TenantId(id),
        epoch: Revision { index: 3, ..Revision::default() },
        shard: ShardId(0),
        role,
        name: name(namespace),
        owner: Owner::new("acme").expect("the owner is valid"),
        class: name("shop"),
        version: "1".to_owned(),
        values: "{}".to_owned(),
        hostnames: vec!["a.example".to_owned()],
        volumes: vec![VolumeIntent { name: name("data"), size: Bytes(GIB), storage: "fast".to_owned(), uid: None }],
        requests: Requests::default(),
        removal_approved: false,
        adoption: None,
        refill: None,
        deny_egress: false,
        sleep: Default::default(),
        spare: None,
        links: Default::default(),
        restore: Default::default(),
        vacated: Default::default(),
        secrets: Default::default(),
        copy: None,
    };
    DesiredTenant { intent, rendered: Ok(Arc::new(rendered)) }
}
