//! Puts the manifests of an agent together.

use serde_json::Value;

use super::names::IMAGE;
use super::needs::ClassNeeds;
use super::settings::AgentSettings;
use super::spec::{AgentSpec, Certificate};
use super::{admission, rights, stopped, workload};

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
        let mut all = vec![workload::namespace(), workload::account(), workload::gate_namespace()];
        if self.moves.is_allowed() {
            all.push(workload::mover_namespace());
        }
        all.push(roadstead_agent::kube::copies::manifests::priority_class());
        all.extend(admission::manifests(self.privileged, self.moves.settings(&self.image, &self.site).as_ref()));
        all.extend(stopped::manifests());
        all.extend(rights::manifests(self));
        all.extend(workload::manifests(self));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::join::spec::tests::{example, with_token};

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
}
