//! A web tenant moves to the other cluster and back, and clients with an old DNS answer reach it all the time. One cluster has an Ingress and the other a
//! Gateway, so forwarding is tested with both kinds. The test acts as the issuer of certificates and as an autoscaler.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{Entry, EntryKind};
use serde_json::json;

use super::{document, site::Site, status, writes::Writes};

const TENANT: &str = "guestbook";
const HOSTNAME: &str = "guestbook.example";
/// The Secret that the class names as its certificate.
const CERTIFICATE: &str = "web-tls";
/// The secret that a caller gives to the tenant.
const GIVEN: &str = "api-tls";

/// The entries of both clusters, and the authority that clients trust.
pub(crate) struct Entries {
    pub(crate) red: Entry,
    pub(crate) blue: Entry,
    authority: CertifiedIssuer<'static, KeyPair>,
    authority_file: PathBuf,
}

impl Entries {
    pub(crate) async fn start(group: &Group, red: &Site, blue: &Site) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "authority of hostnames");
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let authority_file = group.folder().join("hostnames.crt");
        std::fs::write(&authority_file, authority.pem())?;
        let (certificate, key) = issue(&authority)?;
        let gateway = EntryKind::Gateway { certificate, key };
        let (red, blue) = tokio::try_join!(Entry::start(&red.cluster, &EntryKind::Ingress), Entry::start(&blue.cluster, &gateway))?;
        Ok(Self { red, blue, authority, authority_file })
    }

    /// Moves the tenant to the other cluster and back, and purges it.
    pub(crate) async fn traffic_follows(&self, group: &Group, red: &Site, blue: &Site) -> Result<()> {
        self.move_and_return(group, red, blue).await.map_err(|error| anyhow!("{error:#}\n{}{}", self.red.logs(), self.blue.logs()))
    }

    async fn move_and_return(&self, group: &Group, red: &Site, blue: &Site) -> Result<()> {
        for site in [red, blue] {
            site.cluster.add_volume(TENANT, 64).await?;
        }
        // The tenant starts behind the Gateway, so that the Ingress has no certificate and no known address before the move.
        cli::run(group, 1, &["cordon", red.name])?;
        cli::run(group, 1, &["apply", "-f", &document("guestbook.yaml"), "--wait", "--timeout", "300s"])?;
        cli::run(group, 1, &["uncordon", red.name])?;
        let certificate = self.create_certificate(blue).await?;
        let mut written = Vec::new();
        until_served(group, blue, &self.blue).await?;
        self.write(&self.blue, &mut written).await?;

        let given = self.give_certificate(group, blue).await?;
        let password = password_in_texts(blue).await?;

        scale(blue, 2).await?;
        let (writes, send) = (Writes::default(), async |line: &str| self.request(&self.blue, "https", &["--data-binary", line]).await);
        cli::run(group, 1, &["move", TENANT, "--to", red.name, "--max-stop", "1h"])?;
        writes.during(send, until_served(group, red, &self.red)).await.context("in the move")?;
        self.write(&self.blue, &mut written).await?;
        self.write(&self.red, &mut written).await?;
        let copy = secrets(red).await?.get(CERTIFICATE).await?;
        ensure!(copy.data == certificate.data && copy.annotations() == certificate.annotations(), "the certificate was not copied");
        until_given(red, &given).await?;
        ensure!(password_in_texts(red).await? == password, "the tenant has another password");
        let given = self.give_certificate(group, red).await?;
        ensure_scale(red, 2).await?;
        until_only_the_gate_runs(blue).await?;

        scale(red, 3).await?;
        cli::run(group, 1, &["migration", "back", TENANT])?;
        writes.during(send, until_served(group, blue, &self.blue)).await.context("in the return")?;
        writes.check(&self.request(&self.blue, "https", &[]).await?)?;
        self.write(&self.red, &mut written).await?;
        self.write(&self.blue, &mut written).await?;
        until_given(blue, &given).await?;
        ensure!(password_in_texts(blue).await? == password, "the tenant has returned with another password");
        ensure_scale(blue, 3).await?;
        until_only_the_gate_runs(red).await?;
        // Expect the web server and three workers, but no gate.
        blue.until_pods(TENANT, 4).await?;

        cli::run(group, 1, &["delete", "tenant", TENANT, "--purge"])?;
        until("the tenant is removed from both clusters", || async {
            let left = [red.namespaces_of(TENANT).await?, blue.namespaces_of(TENANT).await?].concat();
            ensure!(left.is_empty(), "{left:?} exist");
            Ok(())
        })
        .await
    }

    async fn create_certificate(&self, site: &Site) -> Result<Secret> {
        let (certificate, key) = issue(&self.authority)?;
        let secret = serde_json::from_value(json!({
            "metadata": {"name": CERTIFICATE, "annotations": {"cert-manager.io/issuer-name": "hostnames"}},
            "type": "kubernetes.io/tls",
            "stringData": {"tls.crt": certificate, "tls.key": key, "ca.crt": self.authority.pem()},
        }))?;
        Ok(secrets(site).await?.create(&PostParams::default(), &secret).await?)
    }

    /// Gives the tenant a new certificate of its own, and waits until the cluster has it. Returns the private key.
    async fn give_certificate(&self, group: &Group, site: &Site) -> Result<String> {
        let (certificate, key) = issue(&self.authority)?;
        let [certificate_file, key_file] = ["tls.crt", "tls.key"].map(|name| group.folder().join(name).display().to_string());
        std::fs::write(&certificate_file, certificate)?;
        std::fs::write(&key_file, &key)?;
        let set = ["secret", "set", TENANT, GIVEN, "--from-file", &certificate_file, "--from-file", &key_file];
        until("the agent has reported its key", || async { cli::run(group, 1, &set) }).await?;
        until_given(site, &key).await?;
        Ok(key)
    }

    /// Writes a line through an entry with HTTPS and with HTTP, and checks that the tenant has all lines so far.
    async fn write(&self, entry: &Entry, written: &mut Vec<String>) -> Result<()> {
        for scheme in ["https", "http"] {
            let line = format!("line {}\n", written.len());
            let (what, body) = (format!("the tenant answers at {scheme}://{}", entry.address()), ["--data-binary", &line]);
            until(&what, || self.request(entry, scheme, &body)).await?;
            written.push(line);
            let log = until(&what, || self.request(entry, scheme, &[])).await?;
            ensure!(written.iter().all(|line| log.contains(line)), "acknowledged lines are missing in {log:?}");
        }
        Ok(())
    }

    /// Sends a request as a client whose DNS answer is the address of `entry`.
    async fn request(&self, entry: &Entry, scheme: &str, arguments: &[&str]) -> Result<String> {
        entry.request(&format!("{scheme}://{HOSTNAME}/"), &self.authority_file, arguments).await
    }
}

/// A new certificate for the hostname, and its key.
fn issue(authority: &CertifiedIssuer<'_, KeyPair>) -> Result<(String, String)> {
    let key = KeyPair::generate()?;
    Ok((CertificateParams::new([HOSTNAME.to_owned()])?.signed_by(&key, authority)?.pem(), key.serialize_pem()))
}

/// Waits until the tenant runs in a cluster, and its route has the address that the agent has found.
async fn until_served(group: &Group, site: &Site, entry: &Entry) -> Result<()> {
    until(&format!("{} serves the hostname", site.name), || async {
        let status = status(group, TENANT)?;
        ensure!(status["cluster"] == site.name && status["phase"] == "Running", "{status}");
        let routes = cli::run(group, 1, &["get", "routes"])?;
        ensure!(routes.lines().any(|route| route.contains(HOSTNAME) && route.contains(&entry.address().to_string())), "{routes}");
        Ok(())
    })
    .await
}

async fn until_only_the_gate_runs(site: &Site) -> Result<()> {
    until(&format!("only the gate runs in {}", site.name), || async {
        let names: Vec<String> = site.pods_of(TENANT).await?.iter().map(ResourceExt::name_any).collect();
        ensure!(matches!(&names[..], [name] if name.starts_with(roadstead_class::GATE)), "{names:?}");
        Ok(())
    })
    .await
}

async fn secret_text(site: &Site, name: &str, key: &str) -> Result<String> {
    let value = secrets(site).await?.get(name).await?.data.and_then(|mut data| data.remove(key));
    Ok(String::from_utf8(value.with_context(|| format!("the secret {name} has no key {key}"))?.0)?)
}

async fn until_given(site: &Site, key: &str) -> Result<()> {
    until(&format!("{} has the tenant's own certificate", site.name), || async {
        ensure!(secret_text(site, GIVEN, "tls.key").await? == key, "the cluster has another key");
        Ok(())
    })
    .await
}

/// The generated password. Checks that the texts of both secrets match it.
async fn password_in_texts(site: &Site) -> Result<String> {
    let password = secret_text(site, "db", "password").await?;
    let texts = [secret_text(site, "db", "user").await?, secret_text(site, "app", "url").await?];
    ensure!(texts == ["guest".to_owned(), format!("sql://guest:{password}@db/{TENANT}")], "{} has the texts {texts:?}", site.name);
    Ok(password)
}

async fn secrets(site: &Site) -> Result<Api<Secret>> {
    Ok(Api::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?))
}

async fn deployments(site: &Site) -> Result<Api<Deployment>> {
    Ok(Api::namespaced(site.client.clone(), &site.namespace_of(TENANT).await?))
}

/// Sets both ceded fields, as another controller would. A stop overwrites the first field, but not the second.
async fn scale(site: &Site, number: i32) -> Result<()> {
    let patch = Patch::Merge(json!({"spec": {"replicas": number, "revisionHistoryLimit": number}}));
    let params = PatchParams { field_manager: Some("scaler".to_owned()), ..PatchParams::default() };
    Ok(deployments(site).await?.patch("worker", &params, &patch).await.map(drop)?)
}

async fn ensure_scale(site: &Site, number: i32) -> Result<()> {
    let spec = deployments(site).await?.get("worker").await?.spec.unwrap_or_default();
    let found = [spec.replicas, spec.revision_history_limit];
    ensure!(found == [Some(number); 2], "the ceded fields are {found:?} in {}", site.name);
    Ok(())
}
