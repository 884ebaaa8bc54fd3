//! The controllers of cert-manager for a whole cluster. They run as a process of this machine, with an admin's rights and without
//! cert-manager's webhook. Their solvers for HTTP-01 run as pods of the cluster.

use std::process::Command;

use anyhow::{Context, Result};
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::acme::{AcmeServer, without_proxy};
use super::entry::{self, Entry};
use super::parts::{part, start};
use super::whole::WholeCluster;
use crate::process::Process;

/// The ClusterIssuer that orders certificates from the [`AcmeServer`]. Each cluster also has the ClusterIssuers `self-signed`, and
/// `internal`, whose authority differs between clusters.
pub const ACME_ISSUER: &str = "acme";
/// The namespace with the Secrets of ClusterIssuers.
const NAMESPACE: &str = "cert-manager";
const SOLVER_IMAGE: &str = "testbed.local/acme-solver:1";

/// A running cert-manager. Dropping this value ends it.
#[derive(Debug)]
pub struct CertManager {
    process: Process,
}

impl CertManager {
    /// Starts cert-manager with further `flags`, and waits until its issuers are ready. Solvers use the cluster's entry. A cluster with a
    /// Gateway also gets the kind ListenerSet, which Contour ignores.
    ///
    /// # Errors
    /// If a program is missing, or an issuer does not become ready.
    pub fn start(cluster: &WholeCluster, entry: &Entry, acme: &AcmeServer, flags: &[&str]) -> Result<Self> {
        let mut command = prepare(cluster)?;
        command.args(flags).args(["--acme-http01-solver-image", SOLVER_IMAGE]);
        command.arg(format!("--acme-http01-solver-nameservers={}", acme.name_server));
        cluster.import_entry_point(SOLVER_IMAGE, &part("testbed-acme-solver")?)?;
        let solver = if entry.is_gateway() {
            cluster.create_definitions(&["listener-set-crd.yaml"])?;
            command.arg("--enable-gateway-api");
            json!({"gatewayHTTPRoute": {"parentRefs": [{"name": entry::NAME, "namespace": entry::NAME, "sectionName": "http"}]}})
        } else {
            json!({"ingress": {"ingressClassName": entry::NAME}})
        };
        cluster.create_objects(&issuers(acme, &solver))?;
        let started = Self { process: start("cert-manager", command, &cluster.folder())? };
        cluster.kubectl(&["wait", "--for=condition=Ready", "--timeout=300s", "--all", "clusterissuers"]).with_context(|| started.logs())?;
        Ok(started)
    }

    /// Starts cert-manager in a cluster that gets its issuers from elsewhere.
    ///
    /// # Errors
    /// If the program is missing.
    pub fn start_without_issuers(cluster: &WholeCluster) -> Result<Self> {
        Ok(Self { process: start("cert-manager", prepare(cluster)?, &cluster.folder())? })
    }

    /// The last lines of the log.
    #[must_use]
    pub fn logs(&self) -> String {
        format!("cert-manager:\n{}\n", self.process.log_tail())
    }
}

/// Creates cert-manager's kinds in a cluster. Returns the command that runs cert-manager for this cluster.
fn prepare(cluster: &WholeCluster) -> Result<Command> {
    let mut command = without_proxy("testbed-cert-manager")?;
    command.arg("--kubeconfig").arg(cluster.plane().kubeconfig()).args(["--cluster-resource-namespace", NAMESPACE]);
    cluster.create_definitions(&["cert-manager-crds.yaml"])?;
    Ok(command)
}

/// The ClusterIssuers, and the objects that they need.
fn issuers(acme: &AcmeServer, solver: &Value) -> [Value; 5] {
    let version = "cert-manager.io/v1";
    let issuer =
        |name: &str, spec: Value| json!({"apiVersion": version, "kind": "ClusterIssuer", "metadata": {"name": name}, "spec": spec});
    let account = json!({
        "server": acme.directory, "caBundle": ByteString(acme.certificate.clone().into_bytes()),
        "privateKeySecretRef": {"name": "account"}, "solvers": [{"http01": solver}],
    });
    let self_signed = json!({"kind": "ClusterIssuer", "name": "self-signed"});
    let authority = json!({"isCA": true, "commonName": "internal", "secretName": "internal", "issuerRef": self_signed});
    [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}),
        json!({"apiVersion": version, "kind": "Certificate", "metadata": {"name": "internal", "namespace": NAMESPACE}, "spec": authority}),
        issuer("self-signed", json!({"selfSigned": {}})),
        issuer("internal", json!({"ca": {"secretName": "internal"}})),
        issuer(ACME_ISSUER, json!({"acme": account})),
    ]
}
