//! `support-bundle`: writes one archive with the state that a maintainer needs to see, without secrets.
//!
//! People run this command when something is broken, so a part that fails never stops the other parts.
//!
//! In reading order: `bundle` (the files and their archive), `allowed` (the fields of the API that may enter), `service` and `kubernetes`
//! (the two sources).

mod bundle;
mod allowed;
mod service;
mod kubernetes;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Args;
use roadstead_agent::whole_file::WholeFile;

use self::bundle::Bundle;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::out;

/// Arguments of `roadstead support-bundle`.
#[derive(Debug, Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("10s").help("Time limit for each request")))]
#[command(after_help = "Examples:
  roadstead support-bundle
  roadstead support-bundle --kube-context hub --kube-context eu-1
  roadstead support-bundle -o fleet.tar.zst && tar -xf fleet.tar.zst

The bundle has versions, replicas, health, the policy, pools, clusters, the names and sizes of classes, tenants that are in trouble or \
pending, migrations, plans, roll-outs and orders. It has no values, outputs or secrets of tenants, no manifests, tokens or keys, and no \
environment or arguments of pods.

The bundle names tenants, owners and operators. Messages and logs are free text: they may contain customers' names, and may quote \
Kubernetes or a tenant's program. Read the files before you pass them on.

Parts that cannot be read are listed on stderr and in the bundle. The exit code is 0 if a replica or a cluster has answered, and 5 if \
none has.")]
pub struct SupportBundle {
    /// File to create; roadstead-support-TIME.tar.zst if omitted. An existing file is never replaced.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Also collect the pods, events and last log lines of Roadstead's own namespaces in this cluster; repeatable.
    #[arg(long = "kube-context", value_name = "CONTEXT")]
    kube_contexts: Vec<String>,
    /// Kubeconfig file; the one that kubectl uses if omitted.
    #[arg(long, value_name = "FILE", requires = "kube_contexts")]
    kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

impl SupportBundle {
    /// # Errors
    /// The file exists or cannot be written, or no replica and no cluster answers.
    pub async fn run(self) -> Result<(), Failure> {
        let mut bundle = Bundle::new(jiff::Timestamp::now());
        let path = self.output.unwrap_or_else(|| format!("{}.tar.zst", bundle.name()).into());
        if path.symlink_metadata().is_ok() {
            return Err(unwritten(&path, &ErrorKind::AlreadyExists.into()));
        }
        service::collect(&self.connection, &mut bundle).await;
        for context in &self.kube_contexts {
            kubernetes::collect(self.kubeconfig.as_deref(), context, self.connection.timeout, &mut bundle).await;
        }
        write(&path, &bundle).map_err(|error| unwritten(&path, &error))?;
        out(&format!("{}\nwrote {}\n", bundle.summary(), path.display()));
        if bundle.is_empty() {
            let failure = Failure::new(Exit::Unavailable, "no replica and no cluster has answered, so the bundle contains only the errors");
            return Err(failure.hint("if the replicas run in Kubernetes, add --kube-context to collect their logs"));
        }
        Ok(())
    }
}

fn write(path: &Path, bundle: &Bundle) -> std::io::Result<()> {
    let mut file = WholeFile::begin(path, bundle::MODE)?;
    file.append(&bundle.archive()?)?;
    file.finish()
}

fn unwritten(path: &Path, error: &std::io::Error) -> Failure {
    match error.kind() {
        ErrorKind::AlreadyExists => Failure::new(Exit::Conflict, format!("{} exists", path.display())).hint("name another file with -o"),
        _ => Failure::failed(format!("cannot write {}: {error}", path.display())),
    }
}
