//! The classes of the checks' tenants. Their pods run [`Trial`]s from the agent's image.

use std::path::PathBuf;

use roadstead_agent::trial::{PORT, Trial};
use roadstead_class::{PULL_SECRET, Rendered, Site, render};
use roadstead_core::model::intent::{TenantIntent, VolumeIntent};
use roadstead_core::model::{Owner, Revision, Role, ShardId, VolumeSpec};
use roadstead_core::reconcile::Part;
use roadstead_documents::class::ClassSpec;
use serde_json::{Value, json};

use super::run::{OWNER, Run, text};
use super::volumes::Volume;

/// Name of the tenant's first Deployment, of its Service and of its account.
pub(super) const WEB: &str = "web";
/// The Deployment with the volumes, in the tenant that serves requests.
pub(super) const WRITER: &str = "writer";
/// The label by which a check finds its pod.
pub(super) const POD_LABEL: &str = "roadstead.dev/trial";
const CLUSTER: &str = "{{ cluster }}";
/// What each pod requests.
const MILLICORES: u64 = 50;
const MEMORY_BYTES: u64 = 128 << 20;
/// The user and group of the image.
const USER: u32 = 65532;

/// Makes a container run a trial.
pub(super) fn set_trial(container: &mut Value, trial: &Trial) {
    (container["command"], container["args"]) = (json!(["roadstead", "probe"]), json!(["try", json!(trial).to_string()]));
    container["terminationMessagePolicy"] = json!("FallbackToLogsOnError");
}

fn service() -> Value {
    // Without this annotation, GKE's Ingress may need a NodePort.
    let metadata = json!({"name": WEB, "annotations": {"cloud.google.com/neg": r#"{"ingress": true}"#}});
    let spec = json!({"selector": {POD_LABEL: WEB}, "ports": [{"port": 80, "targetPort": PORT}]});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
}

fn folder(volume: &Volume) -> PathBuf {
    format!("/{}", volume.name).into()
}

impl Run {
    /// The spec of a pod without rights.
    pub(super) fn pod(&self, trial: &Trial) -> Value {
        let memory = MEMORY_BYTES.to_string();
        let mut container = json!({
            "name": "trial", "image": self.image(),
            "resources": {"requests": {"cpu": format!("{MILLICORES}m"), "memory": memory}, "limits": {"memory": memory}},
            "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
            "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
        });
        set_trial(&mut container, trial);
        let mut security = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
        if !self.site.is_openshift {
            (security["runAsUser"], security["runAsGroup"], security["fsGroup"]) = (json!(USER), json!(USER), json!(USER));
        }
        json!({"automountServiceAccountToken": false, "terminationGracePeriodSeconds": 5, "securityContext": security, "containers": [container]})
    }

    fn deployment(&self, name: &str, trial: &Trial, volumes: &[Volume]) -> Value {
        let (mut pod, labels) = (self.pod(trial), json!({POD_LABEL: name}));
        pod["serviceAccountName"] = json!(WEB);
        if !volumes.is_empty() {
            pod["containers"][0]["volumeMounts"] = volumes.iter().map(|it| json!({"name": it.name, "mountPath": folder(it)})).collect();
        }
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {
            "replicas": 1, "strategy": {"type": "Recreate"}, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        }})
    }

    /// A Deployment whose pod appends a word to a file in each volume.
    fn writer(&self, name: &str, volumes: &[Volume], word: &str) -> Value {
        self.deployment(name, &Trial::Append { folders: volumes.iter().map(folder).collect(), word: word.to_owned() }, volumes)
    }

    fn network(&self) -> Value {
        json!({"expose": {"service": WEB, "port": 80, "https": self.options.domain.is_none().then_some(false)}})
    }

    /// `more` has further fields of the class.
    fn class(&self, mut objects: Vec<Value>, more: &Value) -> Result<ClassSpec, String> {
        let pods = objects.len() as u64;
        let mut account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": WEB}});
        if self.site.has_pull_secret {
            account["imagePullSecrets"] = json!([{"name": PULL_SECRET}]);
        }
        objects.insert(0, account);
        let file = |(number, object): (usize, &Value)| json!({"file": format!("{number}.yaml"), "content": format!("{object:#}")});
        let volume = |volume: &Volume| json!({"name": volume.name, "size": volume.bytes.to_string(), "storage": volume.kind});
        let size = |pods: u64| json!({"cpu": format!("{}m", pods * MILLICORES), "memory": format!("{}Mi", (pods * MEMORY_BYTES) >> 20)});
        let mut requests = size(pods);
        (requests["pods"], requests["largestPod"]) = (json!(pods), size(1));
        let mut class = json!({
            "version": self.id.to_string(), "podSecurity": "restricted", "requests": requests,
            "volumes": self.volumes.iter().map(volume).collect::<Value>(), "manifests": objects.iter().enumerate().map(file).collect::<Value>(),
        });
        more.as_object().into_iter().flatten().for_each(|(field, value)| class[field] = value.clone());
        serde_json::from_value(class).map_err(text)
    }

    /// The class of the tenant that moves: one pod with all volumes.
    pub(super) fn moving_class(&self) -> Result<ClassSpec, String> {
        self.class(vec![self.writer(WEB, &self.volumes, CLUSTER)], &Value::Null)
    }

    /// The class of the tenant that serves requests and is restored. Another value of `round` replaces its pods.
    pub(super) fn serving_class(&self, is_exposed: bool, sleeps: bool) -> Result<ClassSpec, String> {
        let mut workloads = [self.deployment(WEB, &Trial::Start, &[]), self.writer(WRITER, &self.volumes, "{{ values.round }}")];
        workloads
            .iter_mut()
            .for_each(|it| it["spec"]["template"]["metadata"]["annotations"]["round"] = json!("{{ values.round | string }}"));
        let mut more = json!({"values": {"properties": {"round": {"type": "integer", "default": 1}}}});
        if is_exposed {
            more["network"] = self.network();
            // The gate then holds a request for as long as a step may take, within its own limits.
            more["network"]["expose"]["timeout"] = json!(format!("{}s", self.options.within.as_secs().clamp(60, 300) + 15));
        }
        if sleeps {
            more["sleep"] = json!({"after": "1h"});
        }
        self.class([&[service()], &workloads[..]].concat(), &more)
    }

    /// Renders the tenant as the agent would. Each volume has its own pod, so that one kind of storage cannot hold up other checks.
    pub(super) fn render(&self) -> Result<Rendered, String> {
        let mut objects = vec![service(), self.deployment(WEB, &Trial::Resolve { name: WEB.to_owned() }, &[])];
        objects.extend(self.volumes.chunks(1).map(|one| self.writer(&one[0].name, one, CLUSTER)));
        let network = json!({"network": self.network()});
        let class = self.class(objects, &network)?.parsed(OWNER).map_err(|found| found.iter().map(text).collect::<Vec<_>>().join("; "))?;
        let class = class.expect("the names of the class and its volumes are valid");
        let volume = |it: &VolumeSpec| VolumeIntent { name: it.name.clone(), size: it.size, storage: it.storage.clone(), uid: None };
        let mut requests = class.requests;
        requests.total.storage.0 = self.volumes.iter().map(|volume| volume.bytes).sum();
        let tenant = TenantIntent {
            id: self.id,
            epoch: Revision::default(),
            shard: ShardId(0),
            role: Role::Run,
            name: class.name.clone(),
            owner: Owner::new(OWNER).map_err(text)?,
            class: class.name.clone(),
            version: class.version.clone(),
            values: String::new(),
            hostnames: vec![self.hostname()],
            volumes: class.volumes.iter().map(volume).collect(),
            requests,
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
        render(&class, &tenant, &Site { forwarder_image: Some(self.image().to_owned()), ..self.site.clone() }).map_err(text)
    }

    /// Creates the claim and the class's objects that have this name.
    pub(super) async fn create_workload(&self, rendered: &Rendered, name: &str) -> Result<(), String> {
        let named: Vec<_> = rendered.volumes.values().chain(rendered.part(Part::Workloads)).filter(|it| it.id.name == name).collect();
        for manifest in named {
            self.create(&manifest.body).await?;
        }
        Ok(())
    }
}
