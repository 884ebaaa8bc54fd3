//! Repeats the agent's test of network policies, whose last result may be a day old.

use roadstead_agent::probe::Probe;
use roadstead_class::PULL_SECRET;
use roadstead_core::model::Enforced;
use serde_json::json;

use super::finding::Finding;
use super::run::Run;
use crate::join::workload::probe_policies;

const CHECK: &str = "network-policies";

impl Run {
    pub(super) async fn policies(&self) -> Finding {
        if !self.options.tries_everything {
            return Finding::skipped(CHECK, "left to the agent");
        }
        for mut policy in probe_policies() {
            policy["metadata"]["namespace"] = json!(self.outside);
            if let Err(why) = self.create(&policy).await {
                return Finding::failed(CHECK, why, "let the cluster admit NetworkPolicies");
            }
        }
        let secret = self.site.has_pull_secret.then(|| PULL_SECRET.to_owned());
        let found = Probe::new(self.kube.clone(), &self.outside, self.image()).with_pull_secret(secret).run_once().await;
        let open = match (found.ingress, found.egress) {
            (Enforced::Yes, Enforced::Yes) => return Finding::passed(CHECK, "they are enforced in both directions"),
            (Enforced::No, Enforced::No) => "any",
            (Enforced::No, _) => "incoming",
            (_, Enforced::No) => "outgoing",
            (Enforced::Unknown, _) | (_, Enforced::Unknown) => {
                return Finding::failed(CHECK, found.why, "check that pods start, and reach each other between nodes");
            }
        };
        let remedy = "turn on network policies in the cluster's network plugin, or install a plugin that has them";
        Finding::failed(CHECK, format!("they are not enforced for {open} connections"), remedy)
    }
}
