//! cert-manager gets certificates for a tenant's hostnames from an ACME server, with HTTP-01 through a Gateway and through an Ingress. The
//! tenant keeps its certificates when it is hibernated, and when it moves.
//!
//! This part runs only with `cargo xtask test certificates`, because building cert-manager takes minutes.
//!
//! Contour ignores ListenerSets, so only the Ingress serves the certificates.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, ResourceExt};
use roadstead_class::certificate_name;
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{ACME_ISSUER, AcmeServer, CertManager};
use serde_json::{Value, json};

use super::traffic::Entries;
use super::{desire, document, site::Site, status, until_phase, until_reported};

const TENANT: &str = "portal";
/// The hostname that has a DNS record from the start.
const EARLY: &str = "early.acme.example";
/// The hostname that gets its DNS record after the move. Until then, its solver runs without end.
const LATE: &str = "late.acme.example";
/// The certificate of the class that each cluster issues itself.
const CLIENT: &str = "client";

/// The data of Secrets by their names.
type Secrets = BTreeMap<String, Value>;

/// Lets both clusters join with an issuer, and follows the tenant from its placement to its purge.
pub(crate) async fn issue_and_keep(group: &Group, red: &mut Site, blue: &mut Site, entries: &Entries, relay: &str) -> Result<()> {
    let acme = AcmeServer::start(group.folder()).await?;
    let managers = [
        CertManager::start(&red.cluster, &entries.red, &acme, &[])?,
        // With this flag, Kubernetes deletes a Secret together with its Certificate, unless the agent prevents it.
        CertManager::start(&blue.cluster, &entries.blue, &acme, &["--enable-certificate-owner-ref"])?,
    ];
    for (site, entry) in [(&mut *red, &entries.red), (&mut *blue, &entries.blue)] {
        site.join(group, relay, &[entry.join_flag(), "--cluster-issuer", ACME_ISSUER]).await?;
        site.start_agent(group, "alone")?;
        until_reported(group, site.name).await?;
    }
    let story = Story { group, red, blue, entries, acme: &acme };
    story.run().await.with_context(|| {
        let logs = [acme.logs(), managers[0].logs(), managers[1].logs(), red.agent_logs(), blue.agent_logs(), objects(red), objects(blue)];
        logs.concat()
    })?;
    red.nothing_was_refused().and(blue.nothing_was_refused())
}

/// The tenant begins in `blue` behind a Gateway, and moves to `red` behind an Ingress. All DNS records name `blue`.
struct Story<'a> {
    group: &'a Group,
    red: &'a Site,
    blue: &'a Site,
    entries: &'a Entries,
    acme: &'a AcmeServer,
}

impl Story<'_> {
    async fn run(&self) -> Result<()> {
        let issued = self.each_hostname_gets_its_own_certificate().await?;
        self.hibernation_keeps_the_certificates(&issued).await?;
        self.the_target_serves_the_moved_certificates(&issued).await?;
        self.a_challenge_reaches_the_target_through_the_source().await?;
        let events = cli::run(self.group, 1, &["events", TENANT])?;
        ensure!(!events.contains("repaired"), "the agent has reverted a change of cert-manager:\n{events}");
        cli::run(self.group, 1, &["delete", "tenant", TENANT, "--purge", "--wait"])?;
        until("the tenant is removed from both clusters", || async {
            let left = [self.red.namespaces_of(TENANT).await?, self.blue.namespaces_of(TENANT).await?].concat();
            ensure!(left.is_empty(), "{left:?} exist");
            Ok(())
        })
        .await
    }

    /// Returns the Secrets that must move.
    async fn each_hostname_gets_its_own_certificate(&self) -> Result<Secrets> {
        let Self { group, red, blue, entries, acme } = *self;
        acme.add_record(EARLY, entries.blue.address()).await?;
        cli::run(group, 1, &["cordon", red.name])?;
        cli::run(group, 1, &["apply", "-f", &document("certificates.yaml")])?;
        cli::run(group, 1, &["uncordon", red.name])?;
        until_phase(group, TENANT, "Running").await?;
        self.until_only_the_late_certificate_is_missing(blue).await?;
        let listeners = custom(blue, "gateway.networking.k8s.io", "ListenerSet").await?;
        ensure!(listeners.len() == 1, "the API server has not accepted the ListenerSet");
        secrets(blue, &[certificate_name(EARLY).as_str(), "broker", "devices"]).await
    }

    /// The tenant stops although a solver runs.
    async fn hibernation_keeps_the_certificates(&self, issued: &Secrets) -> Result<()> {
        desire(self.group, TENANT, "Hibernated")?;
        self.blue.until_pods(TENANT, 0).await?;
        let api: Api<Secret> = Api::namespaced(self.blue.client.clone(), &self.blue.namespace_of(TENANT).await?);
        let secret = api.get(&certificate_name(EARLY)).await?;
        ensure!(secret.owner_references().iter().any(|owner| owner.kind == "Namespace"), "no Certificate has owned the Secret");
        desire(self.group, TENANT, "Running")?;
        self.until_only_the_late_certificate_is_missing(self.blue).await?;
        until_phase(self.group, TENANT, "Running").await?;
        ensure_equal(self.blue, issued).await
    }

    async fn the_target_serves_the_moved_certificates(&self, issued: &Secrets) -> Result<()> {
        let Self { group, red, blue, .. } = *self;
        cli::run(group, 1, &["move", TENANT, "--to", red.name, "--max-stop", "1h"])?;
        self.until_served(EARLY).await?;
        self.until_only_the_late_certificate_is_missing(red).await?;
        ensure_equal(red, issued).await?;
        let requests = custom(red, "cert-manager.io", "CertificateRequest").await?;
        let ordered: BTreeSet<&String> = requests.iter().flat_map(|request| request.owner_references()).map(|owner| &owner.name).collect();
        ensure!(ordered.iter().copied().eq([CLIENT, certificate_name(LATE).as_str()]), "the target has ordered {ordered:?}");
        ensure!(secrets(red, &[CLIENT]).await? != secrets(blue, &[CLIENT]).await?, "a certificate for one cluster has moved");
        // The source needs its certificates until the soak ends.
        ensure_equal(blue, issued).await
    }

    async fn a_challenge_reaches_the_target_through_the_source(&self) -> Result<()> {
        self.acme.add_record(LATE, self.entries.blue.address()).await?;
        self.until_served(LATE).await?;
        self.red.until_pods(TENANT, 1).await?;
        until("the tenant has no warning", || async {
            let status = status(self.group, TENANT)?;
            ensure!(status["phase"] == "Running" && status["trouble"].is_null(), "{status}");
            Ok(())
        })
        .await
    }

    /// Waits until all other certificates are ready, the tenant's warning names the hostname, and the hostname's solver runs.
    async fn until_only_the_late_certificate_is_missing(&self, site: &Site) -> Result<()> {
        until(&format!("only the certificate of {LATE} is missing in {}", site.name), || async {
            let is_ready = |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
            let mut certificates = custom(site, "cert-manager.io", "Certificate").await?;
            certificates.retain(|one| !one.data["status"]["conditions"].as_array().is_some_and(|all| all.iter().any(is_ready)));
            let missing: Vec<String> = certificates.iter().map(ResourceExt::name_any).collect();
            ensure!(missing == [certificate_name(LATE)], "{missing:?} are missing");
            let trouble = status(self.group, TENANT)?["trouble"].to_string();
            ensure!(trouble.contains(&format!("{LATE} has no valid certificate yet")), "the trouble is {trouble}");
            site.ready_pods(TENANT, 2).await?;
            ensure_solver_is_reachable(site).await
        })
        .await
    }

    /// Waits until the Ingress serves a hostname with a certificate of the ACME server.
    async fn until_served(&self, hostname: &str) -> Result<()> {
        let url = format!("https://{hostname}/");
        until(&format!("the target answers at {url}"), || self.entries.red.request(&url, self.acme.root_file(), &[])).await.map(drop)
    }
}

/// Checks that the policy for solvers selects the pod that cert-manager has created, and opens the pod's port.
async fn ensure_solver_is_reachable(site: &Site) -> Result<()> {
    let namespace = site.namespace_of(TENANT).await?;
    let policy = json!(Api::<NetworkPolicy>::namespaced(site.client.clone(), &namespace).get("certificate-solvers").await?.spec);
    let labels = policy["podSelector"]["matchLabels"].as_object().into_iter().flatten();
    let selector: Vec<String> = labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    let pods = Api::<Pod>::namespaced(site.client.clone(), &namespace).list(&ListParams::default().labels(&selector.join(","))).await?;
    let ports: Vec<Value> = pods.iter().map(|pod| json!(pod.spec)["containers"][0]["ports"][0]["containerPort"].clone()).collect();
    ensure!(ports == [policy["ingress"][0]["ports"][0]["port"].clone()], "the pods of {policy} have the ports {ports:?}");
    Ok(())
}

async fn secrets(site: &Site, names: &[&str]) -> Result<Secrets> {
    let api: Api<Secret> = Api::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?);
    let mut found = Secrets::new();
    for name in names {
        let secret = api.get(name).await.with_context(|| format!("{} has no Secret {name}", site.name))?;
        found.insert((*name).to_owned(), json!(secret.data));
    }
    Ok(found)
}

async fn ensure_equal(site: &Site, expected: &Secrets) -> Result<()> {
    for (name, data) in expected {
        ensure!(secrets(site, &[name.as_str()]).await?[name] == *data, "{} has another certificate in Secret {name}", site.name);
    }
    Ok(())
}

/// The tenant's custom resources of one kind.
async fn custom(site: &Site, api_group: &str, kind: &str) -> Result<Vec<DynamicObject>> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(api_group, "v1", kind));
    let api: Api<DynamicObject> = Api::namespaced_with(site.client.clone(), &site.namespace_of(TENANT).await?, &resource);
    Ok(api.list(&ListParams::default()).await?.items)
}

/// The state of all certificates in a cluster, for the message of a failed test.
fn objects(site: &Site) -> String {
    let kinds = "certificates,certificaterequests,orders,challenges,pods,services,ingresses,resourcequotas";
    let found = site.cluster.kubectl(&["get", kinds, "--all-namespaces", "--output=wide"]);
    format!("objects of {}:\n{}\n", site.name, found.unwrap_or_else(|error| error.to_string()))
}
