//! Tests of the agent's certificate in a real cluster, with the account that `roadstead join` creates. The agent exchanges its token for a
//! certificate, renews the certificate, lets it expire, and loses it. After each step, the agent works for the same cluster again, and its
//! tenant is unchanged.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Secret};
use kube::Api;
use kube::api::{DeleteParams, ListParams, ObjectMeta, PostParams};
use roadstead_agent::engine::ServiceEvent;
use roadstead_agent::identity::exchange::refusal;
use roadstead_agent::identity::{CertificateRenewer, CredentialStore, Credentials, RenewerSettings, unix_now_s};
use roadstead_agent::session::Session;
use roadstead_client::endpoints::endpoints_by;
use roadstead_tests::cli::{self, Finished};
use roadstead_tests::group::{self, Group};
use roadstead_tests::process::{HUNG_AFTER, Process, until};
use roadstead_tests::testbed::{ControlPlane, NodeShape, Options, SimulatedNodes};
use tokio::sync::mpsc;
use tonic::transport::Endpoint;

/// Validity of agents' certificates while the test checks renewal and expiry. An agent renews its certificate after about 12 seconds.
const SHORT_LIFE: &str = "18s";
/// Validity of agents' certificates afterwards.
const LONG_LIFE: &str = "1d";
/// On a busy machine, a short-lived certificate may expire before the agent has renewed it. The test allows this number of attempts.
const RENEWAL_ATTEMPTS: usize = 8;

const SYSTEM: &str = "roadstead-system";
const AGENT: &str = "roadstead-agent";
const IDENTITY: &str = "roadstead-agent-identity";

/// A fleet of one cluster, and a class with a single ConfigMap and a secret.
const FLEET: &str = "\
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: home, order: 1, policy: spread}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: eu-1}
spec: {pool: home, provider: own, region: eu-1}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: plain}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {theme: {type: string, default: pale}}}
  requests: {cpu: 100m, memory: 64Mi, pods: 1, largestPod: {cpu: 100m, memory: 64Mi}}
  secrets: [{name: key, generate: {password: 32}}]
  manifests: [plain/*.yaml]
  retain: 1d
";
const MANIFEST: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: plain}, data: {theme: \"{{ values.theme }}\"}}\n";
/// The next version of the class. The ConfigMap has another name, and there is one more secret.
const NEXT_CLASS: &str = "\
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: plain}
spec:
  version: 1.1.0
  values: {additionalProperties: false, properties: {theme: {type: string, default: pale}}}
  requests: {cpu: 100m, memory: 64Mi, pods: 1, largestPod: {cpu: 100m, memory: 64Mi}}
  secrets: [{name: key, generate: {password: 32}}, {name: more, generate: {password: 32}}]
  manifests: [next/*.yaml]
  retain: 1d
";
const NEXT_MANIFEST: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: next}, data: {theme: \"{{ values.theme }}\"}}\n";
const TENANT: &str = "\
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme}
spec: {owner: acme-gmbh, class: plain@1.0.0}
";
/// A class that copies a secret, and a tenant of this class. At first, the secret to copy does not exist.
const LACKS: &str = "\
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: copies}
spec:
  version: 1.0.0
  requests: {cpu: 100m, memory: 64Mi, pods: 1, largestPod: {cpu: 100m, memory: 64Mi}}
  secrets: [{name: mail, copy: shared-mail}]
  manifests: [next/*.yaml]
  values: {additionalProperties: false, properties: {theme: {type: string, default: pale}}}
  retain: 1d
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: lacks}
spec: {owner: acme-gmbh, class: copies@1.0.0}
";
/// A namespace with a tenant label. No intent contains this tenant.
const ORPHAN: &str = "lost-00000000000000aa";
/// The tenant `acme` with another value.
const DARK: &str = "\
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme}
spec: {owner: acme-gmbh, class: plain@1.0.0, values: {theme: dark}}
";

/// A replica that exchanges tokens for certificates, and a real API server for the agent.
struct Joining {
    plane: ControlPlane,
    folder: tempfile::TempDir,
    _nodes: SimulatedNodes,
    group: Group,
    kubeconfig: PathBuf,
    secrets: Api<Secret>,
}

fn path(path: &Path) -> String {
    path.display().to_string()
}

/// Sets the validity of agents' certificates for the replica's next start.
fn set_certificate_life(group: &mut Group, life: &str) {
    let file = |name: &str| path(&group.folder().join("pki").join(name));
    let flags = ["--issuer-cert", &file("issuer-r1.crt"), "--issuer-key", &file("issuer-r1.key"), "--agent-certificates", life];
    group.set_flags(flags.map(str::to_owned).to_vec());
}

impl Joining {
    async fn start() -> Result<Self> {
        let plane = ControlPlane::start(Options::default()).await?;
        let nodes = SimulatedNodes::start(&plane).await?;
        nodes.add_nodes("node", 1, &NodeShape::of(8, 32)).await?;
        let mut group = Group::empty(group::Options::default())?;
        group.pki(&["issue", "issuer", "r1"])?;
        set_certificate_life(&mut group, SHORT_LIFE);
        group.add_replica().await?;
        group.wait_for_voters(1).await?;
        let folder = tempfile::tempdir()?;
        for manifests in ["plain", "next"] {
            std::fs::create_dir(folder.path().join(manifests))?;
        }
        let documents =
            [("fleet.yaml", FLEET), ("tenant.yaml", TENANT), ("dark.yaml", DARK), ("next.yaml", NEXT_CLASS), ("lacks.yaml", LACKS)];
        let manifests = [("plain/map.yaml", MANIFEST), ("next/map.yaml", NEXT_MANIFEST)];
        for (name, text) in documents.into_iter().chain(manifests) {
            std::fs::write(folder.path().join(name), text)?;
        }
        cli::run(&group, 1, &["apply", "-f", &path(&folder.path().join("fleet.yaml"))])?;
        let user = format!("system:serviceaccount:{SYSTEM}:{AGENT}");
        let kubeconfig = plane.kubeconfig_as(&user, &["system:serviceaccounts", &format!("system:serviceaccounts:{SYSTEM}")])?;
        let secrets = Api::namespaced(plane.client().await?, SYSTEM);
        Ok(Self { plane, folder, _nodes: nodes, group, kubeconfig, secrets })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        cli::run(&self.group, 1, arguments)
    }

    /// Joins the cluster, and writes the token to a file, as the kubelet does.
    async fn join(&self) -> Result<String> {
        self.join_with(&[]).await
    }

    async fn join_with(&self, more: &[&str]) -> Result<String> {
        let kubeconfig = path(self.plane.kubeconfig());
        let arguments = [&["join", "eu-1", "--from-service", "--apply", "--kubeconfig", &kubeconfig], more].concat();
        // Retry, because a new group supports join tokens only after its members have agreed on a higher feature level.
        let output = until("a token can be created", || async { self.run(&arguments) }).await?;
        let mounted = self.secrets.get("roadstead-agent-join").await?.data.context("a token has no data")?;
        for (name, content) in mounted {
            std::fs::write(self.file(&name), content.0)?;
        }
        Ok(output)
    }

    fn log(&self) -> PathBuf {
        self.file("agent.log")
    }

    /// Waits until the agent has logged this text since its last start.
    async fn until_logged(&self, text: &str) -> Result<()> {
        until(&format!("the agent logs {text:?}"), || async {
            let log = std::fs::read_to_string(self.log())?;
            ensure!(log.contains(text), "{log}");
            Ok(())
        })
        .await
    }

    /// Starts a replica of the agent with the same arguments as in its pod.
    fn agent(&self, replica: &str) -> Result<Process> {
        self.agent_with(|command| command.args(["--lease", replica, "--identity-secret", IDENTITY]))
    }

    fn agent_with(&self, more: impl FnOnce(&mut Command) -> &mut Command) -> Result<Process> {
        // Each start has its own log.
        let _ = std::fs::remove_file(self.log());
        let mut command = Command::new(group::binary()?);
        command.args(["agent", "--cluster", "eu-1", "--kubeconfig"]).arg(&self.kubeconfig);
        more(&mut command).args(["--server", &self.group.replica(1).client.to_string()]);
        command.arg("--token-file").arg(self.file("token")).arg("--ca").arg(self.file("ca.crt"));
        Process::start("the agent", &mut command, &self.log())
    }

    /// The certificate that the agent has stored.
    async fn stored(&self) -> Result<Credentials> {
        let place = CredentialStore::secret(self.plane.client().await?, SYSTEM, IDENTITY);
        place.load().await.map_err(anyhow::Error::msg)?.context("no certificate is stored")
    }

    /// Waits until another certificate is stored.
    async fn until_renewed(&self, before: &Credentials) -> Result<Credentials> {
        until("another certificate is stored", || async {
            let stored = self.stored().await?;
            ensure!(
                stored.certificate != before.certificate && !stored.certificate.is_empty(),
                "the stored certificate is still the old one"
            );
            Ok(stored)
        })
        .await
    }

    /// Waits until the agent has renewed its certificate without a token. Returns the old and the new certificate.
    async fn renewal(&self) -> Result<(Credentials, Credentials)> {
        for _ in 0..RENEWAL_ATTEMPTS {
            let before = self.stored().await?;
            let after = until("the certificate is renewed or has expired", || async {
                let stored = self.stored().await?;
                if stored.certificate == before.certificate { Self::has_ended(&stored).map(|()| None) } else { Ok(Some(stored)) }
            });
            if let Some(after) = after.await? {
                return Ok((before, after));
            }
            self.join_with(&["--new-token"]).await?;
            self.until_renewed(&before).await?;
        }
        bail!("the agent has renewed none of {RENEWAL_ATTEMPTS} certificates")
    }

    /// The tenant's namespace, if it exists and is not being deleted.
    async fn namespace(&self) -> Result<Namespace> {
        let namespaces: Api<Namespace> = Api::all(self.plane.client().await?);
        let found = namespaces.list(&ListParams::default().labels("roadstead.dev/tenant")).await?;
        let home = found.items.into_iter().next().context("no tenant has a namespace")?;
        ensure!(home.metadata.deletion_timestamp.is_none(), "the namespace is being deleted");
        Ok(home)
    }

    /// The UID of the tenant's namespace.
    async fn namespace_uid(&self) -> Result<String> {
        self.namespace().await?.metadata.uid.context("a namespace has no UID")
    }

    /// Returns the output of `diff --in-cluster` for a file. Retries, because the agent does not answer while it renews its certificate.
    async fn diff(&self, file: &str) -> Result<Finished> {
        let file = path(&self.file(file));
        until("the agent answers", || async {
            let output = cli::try_run(&self.group, 1, &["diff", "-f", &file, "--in-cluster"])?;
            ensure!(output.text.contains("tenant/acme in eu-1: "), "{output:?}");
            Ok(output)
        })
        .await
    }

    /// Checks that `diff --in-cluster` shows how the tenant's objects would change, writes nothing, and shows no data of secrets.
    async fn check_diff_in_cluster(&self) -> Result<()> {
        until("the tenant runs", || async {
            let output = self.run(&["get", "tenant", "acme"])?;
            ensure!(output.contains("Running"), "{output}");
            Ok(())
        })
        .await?;
        let (client, home) = (self.plane.client().await?, self.namespace().await?.metadata.name.context("a namespace has no name")?);
        let (maps, secrets) = (Api::<ConfigMap>::namespaced(client.clone(), &home), Api::<Secret>::namespaced(client, &home));
        let key = secrets.get("key").await?;
        let before = (maps.get("plain").await?, self.run(&["get", "tenant", "acme", "-o", "yaml"])?);

        let same = self.diff("tenant.yaml").await?;
        ensure!(same.code == 0 && same.text.contains("no object would change"), "{same:?}");
        let dark = self.diff("dark.yaml").await?;
        let (_, map) =
            dark.text.split_once("tenant/acme in eu-1: ConfigMap/plain would be changed\n").with_context(|| format!("{dark:?}"))?;
        let line = |sign: char, words: &str| map.lines().any(|line| line.starts_with(sign) && line.ends_with(words));
        ensure!(dark.code == 1 && line('-', "theme: pale") && line('+', "theme: dark"), "{dark:?}");
        let next = self.diff("next.yaml").await?;
        for words in ["Secret/more would be created", "ConfigMap/next would be created", "ConfigMap/plain would be deleted"] {
            ensure!(next.text.contains(&format!("tenant/acme in eu-1: {words}\n")), "no {words:?}: {next:?}");
        }

        let data = key.data.clone().context("the Secret has no data")?;
        let raw: Vec<&str> = data.values().map(|value| std::str::from_utf8(&value.0)).collect::<Result<_, _>>()?;
        let written = serde_json::to_value(&data)?;
        let written: Vec<&str> =
            written.as_object().context("the Secret's data are not a map")?.values().filter_map(serde_json::Value::as_str).collect();
        ensure!(!raw.is_empty() && raw.iter().chain(&written).all(|value| value.len() >= 16), "{} values", raw.len());
        for output in [&same, &dark, &next] {
            ensure!(
                !raw.iter().chain(&written).any(|value| output.text.contains(value)),
                "the output contains data of a Secret: {output:?}"
            );
        }

        let after = (maps.get("plain").await?, self.run(&["get", "tenant", "acme", "-o", "yaml"])?);
        ensure!(before == after, "diff has changed the tenant: {before:?} {after:?}");
        ensure!(secrets.get("key").await? == key, "diff has changed the Secret");
        ensure!(maps.get_opt("next").await?.is_none() && secrets.get_opt("more").await?.is_none(), "diff has created an object");
        ensure!(!self.run(&["get", "classes"])?.contains("1.1.0"), "diff has stored the class");
        Ok(())
    }

    /// Checks that the agent logs unknown namespaces, and that it logs a tenant's trouble only once when the trouble begins and when it
    /// ends.
    async fn check_logged_problems(&self) -> Result<()> {
        self.run(&["apply", "-f", &path(&self.file("lacks.yaml"))])?;
        self.until_logged("is not in the template namespace").await?;
        let client = self.plane.client().await?;
        let (namespaces, params) = (Api::<Namespace>::all(client.clone()), PostParams::default());
        let namespace = |name: &str, labels: Option<(String, String)>| {
            let metadata = ObjectMeta { name: Some(name.to_owned()), labels: Some(labels.into_iter().collect()), ..ObjectMeta::default() };
            Namespace { metadata, ..Namespace::default() }
        };
        let labelled = Some(("roadstead.dev/tenant".to_owned(), ORPHAN.trim_start_matches("lost-").to_owned()));
        namespaces.create(&params, &namespace(ORPHAN, labelled)).await?;
        self.until_logged(ORPHAN).await?;
        namespaces.create(&params, &namespace("roadstead-templates", None)).await?;
        let metadata = ObjectMeta { name: Some("shared-mail".to_owned()), ..ObjectMeta::default() };
        let shared = Secret { metadata, ..Secret::default() };
        Api::<Secret>::namespaced(client, "roadstead-templates").create(&params, &shared).await?;
        self.until_logged("a tenant's trouble is over").await?;
        let log = std::fs::read_to_string(self.log())?;
        let began = log.lines().filter(|line| line.contains("a tenant is in trouble") && line.contains("tenant=\"lacks\""));
        ensure!(began.count() == 1, "{log}");
        namespaces.delete(ORPHAN, &DeleteParams::default()).await?;
        Ok(())
    }

    fn has_ended(stored: &Credentials) -> Result<()> {
        let validity = stored.validity("eu-1").map_err(anyhow::Error::msg)?;
        ensure!(validity.has_ended(unix_now_s()), "the certificate is valid until {}", validity.end());
        Ok(())
    }
}

#[tokio::test]
async fn an_agent_joins_with_a_token_renews_its_certificate_and_keeps_its_identity() -> Result<()> {
    let mut joining = Joining::start().await?;
    let output = joining.join().await?;
    ensure!(output.contains("secret/roadstead-agent-join created") && output.contains("the token can be used once"), "{output}");
    ensure!(!output.contains("PRIVATE KEY"), "{output}");
    let mut agent = joining.agent("one")?;
    joining.until_renewed(&Credentials::default()).await?;

    // The agent renews its certificate by itself, each time with a new key, and stays connected when the first certificate ends.
    let (first, second) = joining.renewal().await?;
    ensure!(second.key != first.key, "the key was used again");
    until("the first certificate has ended", || async { Joining::has_ended(&first) }).await?;
    joining.renewal().await?;
    joining.until_logged("receiving the intent").await?;
    let namespaces: Api<Namespace> = Api::all(joining.plane.client().await?);
    let uid = namespaces.get("kube-system").await?.metadata.uid.context("a namespace has no UID")?;
    let described = joining.run(&["get", "cluster", "eu-1", "-o", "yaml"])?;
    ensure!(described.contains(&uid), "{described}");

    // An agent reports that its certificate expired while the agent was stopped. After joining again, the agent works for the same cluster.
    agent.kill()?;
    joining.group.terminate(1)?;
    set_certificate_life(&mut joining.group, LONG_LIFE);
    joining.group.start_replica(1)?;
    let expired = until("the last certificate has ended", || async {
        let stored = joining.stored().await?;
        Joining::has_ended(&stored).map(|()| stored)
    })
    .await?;
    let mut agent = joining.agent("one")?;
    joining.until_logged("its certificate expired at").await?;
    joining.until_logged("roadstead join eu-1").await?;
    ensure!(agent.ended()?.is_none(), "the agent has ended instead of waiting for a new token");
    let output = joining.join().await?;
    ensure!(output.contains("secret/roadstead-agent-join configured"), "{output}");
    let third = joining.until_renewed(&expired).await?;
    joining.until_logged("receiving the intent").await?;

    joining.run(&["apply", "-f", &path(&joining.file("tenant.yaml"))])?;
    let home = until("the tenant has a namespace", || joining.namespace_uid()).await?;
    joining.check_diff_in_cluster().await?;
    joining.check_logged_problems().await?;
    let again = joining.join().await?;
    ensure!(again.contains("no token is created") && !again.contains("secret/"), "{again}");
    let again = joining.join_with(&["--new-token"]).await?;
    ensure!(again.contains("secret/roadstead-agent-join configured") && again.contains("the token can be used once"), "{again}");

    // The agent's other replica takes over with the stored certificate, without a token.
    std::fs::remove_file(joining.file("token"))?;
    let mut other = joining.agent("two")?;
    joining.until_logged("waiting for the lease").await?;
    agent.kill()?;
    joining.until_logged("using the stored certificate").await?;
    joining.until_logged("receiving the intent").await?;

    // An agent without a certificate uses a new token.
    other.kill()?;
    joining.secrets.delete(IDENTITY, &DeleteParams::default()).await?;
    joining.join().await?;
    let mut agent = joining.agent("two")?;
    let fourth = joining.until_renewed(&third).await?;
    joining.until_logged("receiving the intent").await?;

    // An agent that has no certificate and only a used token reports that the token was refused.
    agent.kill()?;
    joining.secrets.delete(IDENTITY, &DeleteParams::default()).await?;
    let mut agent = joining.agent("two")?;
    joining.until_logged("its token was refused").await?;
    joining.until_logged("was used already").await?;
    joining.join().await?;
    joining.until_renewed(&fourth).await?;
    joining.until_logged("receiving the intent").await?;
    agent.kill()?;

    // An agent that runs outside of its cluster stores its certificate in a folder.
    let (folder, token) = (joining.file("identity"), joining.file("token"));
    joining.run(&["join", "eu-1", "--token-file", &path(&token)])?;
    let mut agent = joining.agent_with(|command| command.args(["--lease", "none", "--identity-dir"]).arg(&folder))?;
    joining.until_logged("exchanged the token").await?;
    joining.until_logged("receiving the intent").await?;
    ensure!(joining.namespace_uid().await? == home, "the tenant has another namespace");
    agent.kill()?;
    let place = CredentialStore::Folder(folder);
    let stored = place.load().await.map_err(anyhow::Error::msg)?.context("no certificate is stored")?;
    stored.validity("eu-1").map_err(anyhow::Error::msg)?;
    Ok(())
}

/// The part of an agent that keeps the certificate valid and connects to the placement service. It needs no cluster.
struct Outside {
    group: Group,
    folder: tempfile::TempDir,
    servers: Vec<String>,
}

impl Outside {
    async fn start() -> Result<Self> {
        let (group, folder) = (Group::issuing(None).await?, tempfile::tempdir()?);
        std::fs::create_dir(folder.path().join("plain"))?;
        for (name, text) in [("fleet.yaml", FLEET), ("plain/map.yaml", MANIFEST)] {
            std::fs::write(folder.path().join(name), text)?;
        }
        cli::run(&group, 1, &["apply", "-f", &path(&folder.path().join("fleet.yaml"))])?;
        let servers = vec![group.replica(1).client.to_string()];
        Ok(Self { group, folder, servers })
    }

    fn token(&self) -> PathBuf {
        self.folder.path().join("token")
    }

    async fn make_token(&self) -> Result<()> {
        let token = path(&self.token());
        // Retry, because a new group supports join tokens only after its members have agreed on a higher feature level.
        until("a token can be created", || async { cli::run(&self.group, 1, &["join", "eu-1", "--token-file", &token]) }).await?;
        Ok(())
    }

    fn place(&self) -> CredentialStore {
        CredentialStore::Folder(self.folder.path().join("identity"))
    }

    async fn stored(&self) -> Result<Credentials> {
        self.place().load().await.map_err(anyhow::Error::msg)?.context("no certificate is stored")
    }

    fn renewer(&self) -> CertificateRenewer {
        let servers = self.servers.clone();
        CertificateRenewer::new(RenewerSettings {
            cluster: "eu-1".to_owned(),
            uid: "uid-eu-1".to_owned(),
            store: self.place(),
            token: Some(self.token()),
            authorities: Some(self.group.folder().join("pki/ca-bundle.crt")),
            dial: Arc::new(move |credentials| endpoints(&servers, credentials)),
        })
    }

    /// The reason why the replica refuses this certificate; `None` if the replica accepts it.
    async fn refusal(&self, credentials: &Credentials) -> Result<Option<String>> {
        let replicas = endpoints(&self.servers, credentials).map_err(anyhow::Error::msg)?;
        Ok(refusal(&replicas, "eu-1").await)
    }

    /// Revokes the issuer and replaces it by a new issuer.
    fn replace_issuer(&self) -> Result<()> {
        self.group.pki(&["revoke", "issuer-r1"])?;
        self.group.pki(&["issue", "issuer", "r2"])?;
        let pki = self.group.folder().join("pki");
        for end in ["crt", "key"] {
            std::fs::copy(pki.join(format!("issuer-r2.{end}")), pki.join(format!("issuer-r1.{end}")))?;
        }
        Ok(())
    }
}

fn endpoints(servers: &[String], credentials: &Credentials) -> Result<Vec<Endpoint>, String> {
    let Credentials { certificate, key, authorities } = credentials;
    let own = (!certificate.is_empty()).then_some((certificate.as_str(), key.as_str()));
    endpoints_by(servers, authorities, own).map_err(|failure| failure.to_string())
}

#[tokio::test]
async fn an_agent_whose_issuer_was_revoked_rejoins_with_a_new_token() -> Result<()> {
    let outside = Outside::start().await?;
    outside.make_token().await?;
    let renewer = outside.renewer();
    renewer.obtain().await;
    let first = outside.stored().await?;
    ensure!(outside.refusal(&first).await?.is_none(), "a valid certificate is refused");
    let session = Session { uid: "uid-eu-1".to_owned(), replicas: renewer.replicas() };
    let ((events, mut received), (_reports, outbox)) = (mpsc::channel(64), mpsc::channel(64));
    let working = tokio::spawn(async move { tokio::join!(renewer.run(), session.run(events, outbox)) });
    let mut until_connected = async || {
        let next = async { while !matches!(received.recv().await, Some(ServiceEvent::StreamStarted) | None) {} };
        tokio::time::timeout(HUNG_AFTER, next).await.context("the agent does not receive the intent")
    };
    until_connected().await?;

    outside.replace_issuer()?;
    let why =
        until("the certificate is refused", || async { outside.refusal(&first).await?.context("the certificate is accepted") }).await?;
    ensure!(why.contains("CertificateRevoked"), "{why}");
    // The agent must react to the refusal, because its certificate expires only in a month.
    outside.make_token().await?;
    let second = until("another certificate is stored", || async {
        let stored = outside.stored().await?;
        ensure!(stored.certificate != first.certificate, "the stored certificate is still the old one");
        Ok(stored)
    })
    .await?;
    ensure!(second.key != first.key, "the revoked certificate's key was used again");
    ensure!(outside.refusal(&second).await?.is_none(), "the new certificate is refused");
    until_connected().await?;
    working.abort();
    Ok(())
}
