//! The input for the manifests of an agent.

use std::collections::BTreeMap;

use super::behaviour::BehaviourSettings;
use super::capacity::CapacitySettings;
use super::moves::CopySettings;
use super::names::Kind;
use super::rule::Rule;
use super::site::SiteSettings;

/// A token with which the agent requests its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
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
    pub behaviour: BehaviourSettings,
    /// Whether tenants move from and to the cluster.
    pub moves: CopySettings,
    /// Kinds of objects in classes, with their plural names in the cluster. A missing plural is derived from the kind.
    pub kinds: BTreeMap<Kind, Option<String>>,
    /// Whether classes run commands in pods to stop tenants.
    pub runs_commands: bool,
    /// Rights from an earlier `join` that the named classes do not need, but that the agent keeps.
    pub kept_rights: Vec<Rule>,
    /// The custom kinds that the cluster serves in namespaces. Empty if the cluster was not asked.
    pub custom_kinds: Vec<kube::api::ApiResource>,
    /// The agent's certificate for the placement service.
    pub certificate: Certificate,
    /// Whether classes may have `podSecurity: privileged`.
    pub privileged: bool,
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
}
