//! Checks a rented cluster in the background, so that the rounds of `roadstead spill` go on for other clusters.

use std::time::{Duration, Instant};

use roadstead_client::Client;
use tokio::task::JoinSet;

use super::{Finding, Options, Run, Verdict};

/// Time limit of each step. A new load balancer can take ten minutes, and every check needs a new one if each Ingress has its own.
const STEP_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// The pause after a failed check.
const REPEAT_AFTER: Duration = Duration::from_secs(15);

/// The checks of one rented cluster. Dropping this value ends a running check, whose objects the next check or the cluster's deletion removes.
#[derive(Debug, Default)]
pub(crate) struct RentedCheck {
    /// At most one task, which returns its failures.
    running: JoinSet<Vec<String>>,
    /// When the last check ended, and its failures.
    last: Option<(Instant, Vec<String>)>,
    only_warns: bool,
}

impl RentedCheck {
    /// Why the cluster must not take tenants yet.
    pub(crate) fn obstacle(&mut self) -> Option<String> {
        if let Some(ended) = self.running.try_join_next() {
            self.last = Some((Instant::now(), ended.unwrap_or_else(|error| vec![error.to_string()])));
        }
        match &self.last {
            _ if self.only_warns => None,
            None => Some("checking the cluster with a small tenant".to_owned()),
            Some((_, failures)) => (!failures.is_empty()).then(|| format!("the check has failed: {}", failures.join("; "))),
        }
    }

    /// Whether the next check should begin, given that there is an [obstacle](Self::obstacle).
    pub(crate) fn is_due(&self) -> bool {
        self.running.is_empty() && self.last.as_ref().is_none_or(|(ended, _)| ended.elapsed() >= REPEAT_AFTER)
    }

    /// Begins a check. `notify` receives each failure and warning with its remedy.
    pub(crate) fn begin(&mut self, service: Client, kube: kube::Client, name: String, only_warns: bool, notify: fn(&str)) {
        self.only_warns = only_warns;
        self.running.spawn(async move {
            // The placement service holds a cluster back whose network policies are not enforced.
            let options = Options { move_to: None, domain: None, within: STEP_TIMEOUT, tries_everything: false, progress: |_| {} };
            let mut run = match Run::prepare(service, kube, &name, options).await {
                Ok(run) => run,
                Err(error) => {
                    notify(&format!("cluster/{name}: warning: it cannot be checked: {error}"));
                    return vec![error.message];
                }
            };
            let mut findings = run.try_all().await;
            // Tenants wait for this cluster, and Kubernetes finishes the removal by itself.
            run.options.within = Duration::ZERO;
            findings.push(run.clean_up().await);
            for it in findings.iter().filter(|it| !it.remedy.is_empty()) {
                notify(&format!("cluster/{name}: warning: check {}: {} -> {}", it.check, it.detail, it.remedy));
            }
            findings.iter().filter(|it| keeps_tenants_out(it)).map(|it| format!("{}: {}", it.check, it.detail)).collect()
        });
    }
}

/// The relay and the pool's image are the same for the next cluster, and tenants can start without them.
fn keeps_tenants_out(finding: &Finding) -> bool {
    finding.result == Verdict::Failed && finding.check != "relay" && !finding.has_old_image
}
