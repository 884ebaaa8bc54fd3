//! Tries what Roadstead needs in a cluster, with a small tenant that the placement service does not know. What only the agent can do is
//! tried with tenants of the service.
//!
//! In reading order: `finding` (a result), `volumes` and `run` (the input), `sample` (the class), `pods` (reads their outcomes), `placed`
//! (a tenant of the service), `movers`, `storage`, `entry`, `policies`, `serving` and `moves` (the checks), `clean_up`, this module
//! (their order), `rented` (for `roadstead spill`).

mod finding;
mod volumes;
mod run;
mod sample;
mod pods;
mod placed;
mod movers;
mod storage;
mod entry;
mod policies;
mod serving;
mod moves;
mod clean_up;
pub(crate) mod rented;

use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use roadstead_class::Rendered;
use roadstead_core::reconcile::Part;

pub use self::finding::{Finding, Verdict};
use self::pods::PodFailure;
pub use self::run::{Options, Run};
use self::run::{api_text, until};
use self::sample::WEB;
use crate::join::names::{AGENT, NAMESPACE};

impl Run {
    /// Makes all checks, and removes what killed runs have left. Call [`Self::clean_up`] afterwards, also if this future was dropped.
    pub async fn try_all(&self) -> Vec<Finding> {
        (self.options.progress)(&format!("checking cluster/{} in the namespace {}", self.site.cluster, self.name));
        let checks = async { tokio::join!(Box::pin(self.findings()), Box::pin(self.remove_dead_runs())) };
        tokio::select! {
            (findings, dead) = checks => [findings, dead].concat(),
            never = self.keep_alive() => match never {},
        }
    }

    async fn findings(&self) -> Vec<Finding> {
        let mut findings = vec![self.report(self.agent().await)];
        let rendered = match self.start_tenant().await {
            Ok(rendered) => rendered,
            Err(failure) => {
                let has_old_image = matches!(failure, PodFailure::OldImage);
                let remedy = match has_old_image {
                    true => "upgrade the agent: join --image",
                    false => "let the cluster admit tenants' namespaces and pods, and let a node with room pull the agent's image",
                };
                findings.push(self.report(Finding { has_old_image, ..Finding::failed("tenant", String::from(failure), remedy) }));
                let rest = ["dns", "network-policies", "entry", "certificate", "relay", "movers", "storage"];
                findings.extend(rest.into_iter().chain(serving::CHECKS).chain(["move"]).map(|check| Finding::needs(check, "tenant")));
                return findings;
            }
        };
        findings.push(self.report(Finding::passed("tenant", "its namespace, quota and policies are admitted, and its pod runs")));
        let (dns, policies, entry, relay, storage) = tokio::join!(
            async { self.report(self.dns().await) },
            async { self.report(Box::pin(self.policies()).await) },
            Box::pin(self.entry_and_certificate(&rendered)),
            async { self.report(self.relay().await) },
            Box::pin(self.movers_and_storage(&rendered)),
        );
        findings.extend([vec![dns, policies], entry, vec![relay], storage].concat());
        if self.options.tries_everything {
            findings.extend(Box::pin(self.serve_and_restore(&rendered, &findings)).await);
        }
        let moved = Box::pin(self.move_and_return(&findings)).await;
        findings.push(self.report(moved));
        findings
    }

    /// The service notices only after a while that an agent is gone, so its pods count too.
    async fn agent(&self) -> Finding {
        let remedy = "see why: kubectl -n roadstead-system describe deployment/roadstead-agent, and the log of its pods";
        if !self.cluster.status.as_ref().is_some_and(|status| status.has_agent && !status.silent) {
            return Finding::failed("agent", "it does not report to the placement service", remedy);
        }
        let is_ready = until(self.options.within, || async {
            let agent = Api::<Deployment>::namespaced(self.kube.clone(), NAMESPACE).get(AGENT).await.map_err(api_text)?;
            agent.status.and_then(|it| it.ready_replicas).filter(|pods| *pods > 0).ok_or_else(|| "none of its pods is ready".to_owned())
        });
        match is_ready.await {
            Ok(_) => Finding::passed("agent", "it is ready, and reports to the placement service"),
            Err(why) => Finding::failed("agent", why, remedy),
        }
    }

    async fn start_tenant(&self) -> Result<Rendered, PodFailure> {
        let rendered = self.render()?;
        self.create_namespaces(&rendered.namespace.body).await?;
        for manifest in rendered.part(Part::Bounds) {
            self.create(&manifest.body).await?;
        }
        self.create_workload(&rendered, WEB).await?;
        self.started(&self.name, WEB).await?;
        Ok(rendered)
    }

    async fn dns(&self) -> Finding {
        match self.outcome(&self.name, WEB).await {
            Ok(_) => Finding::passed("dns", "the tenant finds its Service by name"),
            Err(why) => Finding::failed("dns", why, "repair the cluster's DNS, or name its servers: join --dns-namespace or --dns-address"),
        }
    }
}
