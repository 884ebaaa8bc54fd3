//! Joins a Kubernetes cluster: creates the manifests of the cluster's agent from flags and classes.
//!
//! In reading order: this module (the input, and all manifests in order), [`site`] (storage, routing and DNS of the cluster), [`capacity`]
//! (capacity that the agent cannot detect), [`behaviour`] (behaviour of the agent), [`moves`] (whether tenants move), [`settings`] (all settings, also read from an existing
//! agent), [`references`] (objects that must exist in the cluster), [`needs`] (rights and storage that classes need), [`issuers`] (whether
//! any replica issues certificates), [`token`] (join tokens), [`rights`] (RBAC of the agent's account), [`admission`] (admission policies for the account),
//! [`workload`] (Deployment, Secrets and network policies), [`cluster`] (reads and writes objects), [`kubelet`] (finds the kubelets' folder), [`rejoin`] (messages about kept and
//! removed settings), [`entry`] (sources of traffic), [`https`] (what the entry supports),
//! [`adjustments`] (whether the cluster changes resources). Only [`cluster`] and the later modules do I/O.

pub mod site;
pub mod capacity;
pub mod behaviour;
pub mod moves;
pub mod settings;
pub mod references;
pub mod needs;
pub mod issuers;
pub mod token;
pub mod rights;
pub mod admission;
pub mod workload;
pub mod cluster;
pub mod kubelet;
pub mod rejoin;
pub mod entry;
pub mod https;
pub mod adjustments;

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::Value;

use self::cluster::KubeCluster;
use self::needs::ClassNeeds;
use crate::failure::Failure;

pub use behaviour::BehaviourSettings;
pub use capacity::CapacitySettings;
pub use moves::CopySettings;
pub use settings::AgentSettings;
pub use site::SiteSettings;

/// The image that `cargo xtask dist` builds.
pub const IMAGE: &str = concat!("roadstead:", env!("CARGO_PKG_VERSION"));
/// Namespace of the agent.
pub const NAMESPACE: &str = "roadstead-system";
/// Name of the agent's service account and of most of its objects.
pub const AGENT: &str = "roadstead-agent";
/// Field manager of the agent in the API server.
pub const MANAGER: &str = "roadstead";
/// Annotation that explains to people why an object exists.
pub const REASON_ANNOTATION: &str = "roadstead.dev/why";

/// API version and kind, as in `apps/v1` and `Deployment`.
pub type Kind = (String, String);

/// Secret in which the agent stores its certificate.
pub const IDENTITY_SECRET: &str = "roadstead-agent-identity";
/// Secret with the agent's token.
pub const TOKEN_SECRET: &str = "roadstead-agent-join";

/// A token with which the agent requests its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The token.
    pub token: String,
    /// Trusted authorities, as PEM.
    pub authorities: String,
}

/// The agent's certificate for the placement service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Certificate {
    /// The agent requests its certificate with the token, and renews the certificate itself. `None` if the agent already has a certificate.
    SelfRenewed(Option<Token>),
    /// An existing Secret with `tls.crt`, `tls.key` and `ca.crt`, as PEM.
    Secret(String),
    /// A certificate that is stored in a new Secret, as PEM.
    Pem {
        /// The agent's certificate.
        certificate: String,
        /// The certificate's private key.
        key: String,
        /// Trusted authorities.
        authorities: String,
    },
}

/// The input for the manifests of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentSpec {
    /// Name of the cluster in the placement service.
    pub cluster: String,
    /// Image with the binary.
    pub image: String,
    /// Addresses of the replicas, as `host:port`.
    pub servers: Vec<String>,
    /// Storage, routing and DNS of the cluster.
    pub site: SiteSettings,
    /// Capacity that the agent cannot detect itself.
    pub capacity: CapacitySettings,
    /// Behaviour of the agent.
    pub behaviour: BehaviourSettings,
    /// Whether tenants move from and to the cluster.
    pub moves: CopySettings,
    /// Kinds of objects in classes, with their plural names in the cluster. A missing plural is derived from the kind.
    pub kinds: BTreeMap<Kind, Option<String>>,
    /// Whether classes run commands in pods to stop tenants.
    pub runs_commands: bool,
    /// Rights from an earlier `join` that the named classes do not need, but that the agent keeps.
    pub kept_rights: Vec<rights::Rule>,
    /// The custom kinds that the cluster serves in namespaces. Empty if the cluster was not asked.
    pub custom_kinds: Vec<kube::api::ApiResource>,
    /// The agent's certificate for the placement service.
    pub certificate: Certificate,
    /// Whether classes may have `podSecurity: privileged`.
    pub privileged: bool,
}

impl AgentSpec {
    /// The agent of `cluster`, without rights from an earlier `join`.
    #[must_use]
    pub fn new(cluster: String, settings: AgentSettings, needed: ClassNeeds, certificate: Certificate) -> Self {
        let AgentSettings { cluster: _, image, servers, certificate_secret: _, privileged, site, capacity, behaviour, moves } = settings;
        let ClassNeeds { kinds, runs_commands, known: _, storage_kinds: _, notes: _ } = needed;
        let (image, kept_rights, custom_kinds) = (image.unwrap_or_else(|| IMAGE.to_owned()), Vec::new(), Vec::new());
        Self {
            cluster,
            image,
            servers,
            site,
            capacity,
            behaviour,
            moves,
            kinds,
            runs_commands,
            kept_rights,
            custom_kinds,
            certificate,
            privileged,
        }
    }

    /// All manifests in the order of their creation: the policies that limit the agent's account, then the account's rights, then the pods.
    #[must_use]
    pub fn manifests(&self) -> Vec<Value> {
        let mut all = vec![workload::namespace(), workload::account()];
        if self.moves.is_allowed() {
            all.push(workload::mover_namespace());
            all.push(roadstead_agent::kube::copies::manifests::priority_class());
        }
        all.extend(admission::manifests(self.privileged, self.moves.settings(&self.image, &self.site).as_ref()));
        all.extend(rights::manifests(self));
        all.extend(workload::manifests(self));
        all
    }
}

/// Completes the settings and the needs with what the cluster shows. Returns notes for the user.
///
/// # Errors
/// The API server returns an error, or a setting cannot be detected.
pub async fn detect(kube: &KubeCluster, settings: &mut AgentSettings, needed: &mut ClassNeeds) -> Result<Vec<String>, Failure> {
    let notes = [
        kubelet::find_folder(kube, &mut settings.moves).await?,
        entry::find_sources(kube, &mut settings.site).await,
        https::detect(kube, &mut settings.site).await,
    ];
    kube.find_plurals(&mut needed.kinds).await?;
    adjustments::detect(kube, settings.image.as_deref().unwrap_or(IMAGE), &mut settings.site).await;
    Ok(notes.into_iter().flatten().collect())
}

/// Merges two lists of settings. If `same` matches a value of `now` with a value of `before`, the new value replaces the old value in
/// place. Other new values are appended.
fn merged<T: Clone>(before: Vec<T>, now: &[T], same: fn(&T, &T) -> bool) -> Vec<T> {
    let again = |old: T| now.iter().rev().find(|new| same(new, &old)).cloned().unwrap_or(old);
    let mut all: Vec<T> = before.into_iter().map(again).collect();
    let new: Vec<T> = now.iter().filter(|new| !all.iter().any(|old| same(old, new))).cloned().collect();
    all.extend(new);
    all
}

/// Whether `server` is a loopback address or `0.0.0.0`. In a pod, such an address means the pod itself.
#[must_use]
pub fn is_loopback(server: &str) -> bool {
    let address = server.split_once("://").map_or(server, |(_, rest)| rest);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_start_matches('[').trim_end_matches(']');
    match host.parse::<IpAddr>() {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host.eq_ignore_ascii_case("localhost") || host.to_ascii_lowercase().ends_with(".localhost"),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn with_token() -> AgentSpec {
        let token = Token { token: "t".to_owned(), authorities: "a".to_owned() };
        AgentSpec { certificate: Certificate::SelfRenewed(Some(token)), ..example() }
    }

    pub(crate) fn example() -> AgentSpec {
        AgentSpec {
            cluster: "eu-1".to_owned(),
            image: "roadstead:0.1.0".to_owned(),
            servers: vec!["r1.example.com:7420".to_owned()],
            site: SiteSettings::default(),
            capacity: CapacitySettings::default(),
            behaviour: BehaviourSettings::default(),
            moves: CopySettings::default(),
            kinds: BTreeMap::new(),
            runs_commands: false,
            kept_rights: Vec::new(),
            custom_kinds: Vec::new(),
            certificate: Certificate::Secret("given".to_owned()),
            privileged: false,
        }
    }

    #[test]
    fn policies_come_before_rights_and_rights_before_pods() {
        let manifests = example().manifests();
        let place = |kind: &str| manifests.iter().position(|manifest| manifest["kind"] == kind).expect("a manifest of this kind");
        assert_eq!(place("Namespace"), 0);
        assert!(place("ValidatingAdmissionPolicyBinding") < place("ClusterRoleBinding"));
        assert!(place("ClusterRoleBinding") < place("Deployment"));
    }

    #[test]
    fn an_existing_secret_is_not_written() {
        let kinds = |agent: &AgentSpec| agent.manifests().iter().any(|manifest| manifest["kind"] == "Secret");
        assert!(!kinds(&example()));
        let pem = || "pem".to_owned();
        let certificate = Certificate::Pem { certificate: pem(), key: pem(), authorities: pem() };
        assert!(kinds(&AgentSpec { certificate, ..example() }));
        assert!(kinds(&with_token()));
        assert!(!kinds(&AgentSpec { certificate: Certificate::SelfRenewed(None), ..example() }));
    }

    #[test]
    fn loopback_addresses_are_recognised() {
        for own in
            ["127.0.0.1:7420", "127.8.0.1:7420", "localhost:7420", "LocalHost:1", "[::1]:7420", "0.0.0.0:7420", "https://127.0.0.1:7420"]
        {
            assert!(is_loopback(own), "{own}");
        }
        for other in ["r1.example.com:7420", "10.0.0.1:7420", "[fd00::1]:7420", "https://rs:7420", "localhost.example.com:7420"] {
            assert!(!is_loopback(other), "{other}");
        }
    }
}
