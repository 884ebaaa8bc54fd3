//! A complete placement service with a fleet on this machine, for `dev` and `demo`.
//!
//! ```text
//! DIR/config.yaml  a context
//! DIR/pki/         certificates
//! DIR/r1/ ...      data of the replicas
//! DIR/examples/    documents to try
//! DIR/clusters/    local clusters of `dev`
//! DIR/http-port    the port at which their tenants answer; likewise portal-port and metrics-port
//! DIR/token        the secret of the token for the portal
//! ```
//! The replicas are real: they write logs to disk, and use mutual TLS on loopback addresses.
//!
//! In reading order: this module (the folder), [`replicas`] (starts replicas), [`agents`] (model clusters of `demo`), [`local`] (local
//! clusters of `dev`), [`entry`] (their tenants' URLs), [`portal`], [`examples`] (example documents).

pub mod examples;
pub mod replicas;
pub mod agents;
pub mod local;
pub mod entry;
pub mod portal;
pub mod cloud;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use roadstead_client::{Client, Context};
use roadstead_consensus::member::MemberInfo;
use roadstead_core::model::SUPPORTED_LEVEL;
use roadstead_documents::document::{Kind, Spec};
use roadstead_documents::files::Loaded;
use roadstead_server::config::free_loopback_address;
use roadstead_server::lifecycle;
use roadstead_server::log::Backend;
use roadstead_server::tls::{Tls, TlsFiles};
use tokio::net::TcpListener;

use crate::apply::{ApplyOptions, apply_all};
use crate::config::Config;
use crate::connection::unattended;
use crate::failure::Failure;
use crate::input::load;
use crate::pki::store::Files;
use crate::pki::{Role, Store, Subject};
use crate::verbs::server::lifecycle_failure;

/// Name of the context in the config file.
pub const CONTEXT: &str = "trial";
/// Days that the certificates are valid.
const CERTIFICATE_DAYS: u64 = 365;
/// Time limit of calls: more than an election takes on a busy machine.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for the replicas to elect a leader and to join.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two checks of the replicas.
const POLL: Duration = Duration::from_millis(50);

/// Folder, addresses and certificates of one replica.
#[derive(Clone, Debug)]
pub struct ReplicaPlan {
    /// Name, as in `r1`.
    pub name: String,
    /// Data folder.
    pub data: PathBuf,
    /// Addresses of the replica.
    pub info: MemberInfo,
    /// Certificate of the replica.
    pub files: Files,
    /// Certificate with which the replica signs agents' certificates. `None` if an earlier version of Roadstead created the certificate
    /// authority, because such an authority cannot issue this certificate.
    pub issuer: Option<Files>,
}

impl ReplicaPlan {
    /// The certificate files, for the server's configuration.
    #[must_use]
    pub fn tls_files(&self) -> TlsFiles {
        let files = self.files.clone();
        TlsFiles { certificate: files.certificate, key: files.key, authorities: files.ca_bundle, revocations: Some(files.crl) }
    }
}

/// A folder with everything that the service needs.
pub struct Trial {
    pub folder: PathBuf,
    /// The certificate authority.
    pub pki: Store,
    pub plans: Vec<ReplicaPlan>,
}

impl Trial {
    /// Prepares a folder: certificates, addresses and examples. Existing certificates, addresses and examples stay unchanged.
    ///
    /// # Errors
    /// The folder cannot be written, or contains more replicas than `replicas`.
    pub fn prepare(folder: &Path, replicas: usize) -> Result<Self, Failure> {
        std::fs::create_dir_all(folder).map_err(|error| Failure::failed(format!("cannot create {}: {error}", folder.display())))?;
        let folder = std::path::absolute(folder)?;
        let mut pki = Store::open_or_init(&folder.join("pki"))?;
        let mut plans = Vec::new();
        for number in 1..=replicas {
            let name = format!("r{number}");
            let data = folder.join(&name);
            let files = pki.ensure(&Subject::new(Role::Replica, &name), CERTIFICATE_DAYS)?;
            let issuer = pki.ensure(&Subject::new(Role::Issuer, &name), CERTIFICATE_DAYS).ok();
            let info = if lifecycle::exists(&data) {
                let identity = lifecycle::identity(&data).map_err(|error| lifecycle_failure(&error))?;
                MemberInfo { peer_address: identity.peer_address, client_address: identity.client_address }
            } else {
                MemberInfo { peer_address: free_address()?, client_address: free_address()? }
            };
            plans.push(ReplicaPlan { name, data, info, files, issuer });
        }
        if lifecycle::exists(&folder.join(format!("r{}", replicas + 1))) {
            let message = format!("{} holds more than {replicas} replicas", folder.display());
            return Err(Failure::usage(message).hint("use the same --replicas as at the first start, or another --data"));
        }
        let trial = Self { folder, pki, plans };
        examples::write(&trial.folder.join("examples"))?;
        Ok(trial)
    }

    /// Creates the data folder of a replica if the folder does not exist. The first replica creates the group. Every other replica joins
    /// the group through the first replica, which must be running.
    ///
    /// # Errors
    /// The disk returns an error, or the first replica does not accept the new one.
    pub async fn make_replica(&self, index: usize) -> Result<(), Failure> {
        let plan = &self.plans[index];
        if lifecycle::identity(&plan.data).is_ok_and(|identity| identity.group.is_some()) {
            return Ok(());
        }
        if index == 0 {
            return lifecycle::init(&plan.data, plan.info.clone(), Backend::default()).map(drop).map_err(|error| lifecycle_failure(&error));
        }
        let tls = Tls::load(plan.tls_files()).map_err(|error| Failure::failed(error.to_string()))?;
        let via = &self.plans[0].info.peer_address;
        let begun = std::time::Instant::now();
        loop {
            match lifecycle::join(&plan.data, plan.info.clone(), Backend::default(), via, &tls).await {
                Ok(_) => return Ok(()),
                Err(error) if begun.elapsed() > READY_TIMEOUT => return Err(lifecycle_failure(&error)),
                Err(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// A context with a certificate for `subject`. Issues the certificate if it does not exist.
    ///
    /// # Errors
    /// The certificate cannot be written.
    pub fn context(&mut self, subject: &Subject) -> Result<Context, Failure> {
        let files = self.pki.ensure(subject, CERTIFICATE_DAYS)?;
        let servers = self.plans.iter().map(|plan| plan.info.client_address.clone()).collect();
        Ok(Context { servers, ca: files.ca_bundle, cert: files.certificate, key: files.key })
    }

    /// A client with a certificate of this folder's authority.
    ///
    /// # Errors
    /// The errors of [`Self::context`].
    pub fn client(&mut self, role: Role, name: &str) -> Result<Client, Failure> {
        Ok(unattended(&self.context(&Subject::new(role, name))?, CALL_TIMEOUT)?)
    }

    /// Adds a context for an admin to the folder's config file, and returns the file's path. Other contexts stay.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn write_config(&mut self) -> Result<PathBuf, Failure> {
        let context = self.context(&Subject::new(Role::Admin, "me"))?;
        let path = self.folder.join("config.yaml");
        let mut config = Config::load(&path)?;
        config.contexts.insert(CONTEXT.to_owned(), context);
        config.current_context.get_or_insert_with(|| CONTEXT.to_owned());
        config.save(&path)?;
        Ok(path)
    }

    /// The example documents of the policy, all pools, all classes, and at most `clusters` clusters. Clusters with owned machines come
    /// first, because the example tenants need them.
    ///
    /// # Errors
    /// An example file was changed and is not valid any more.
    pub fn fleet_documents(&self, clusters: usize) -> Result<Vec<Loaded>, Failure> {
        let mut left = clusters;
        let mut loaded = load(&[self.folder.join("examples")])?;
        let is_rented = |spec: &Spec| matches!(spec, Spec::Cluster(cluster) if cluster.provider != "own");
        loaded.sort_by_key(|item| (item.document.spec.kind(), is_rented(&item.document.spec)));
        loaded.retain(|item| match item.document.spec {
            Spec::Tenant(_) => false,
            Spec::Cluster(_) => {
                let wanted = left > 0;
                left = left.saturating_sub(1);
                wanted
            }
            Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Class(_) => true,
        });
        Ok(loaded)
    }
}

/// Waits until there is a leader, `voters` members vote, and the group uses the newest feature level.
///
/// # Errors
/// The time limit is over.
pub async fn until_voters(client: &Client, voters: usize) -> Result<(), Failure> {
    let begun = std::time::Instant::now();
    loop {
        let status = client.status().await;
        if let Ok(status) = &status
            && status.members.iter().filter(|member| member.voter).count() == voters
            && status.members.iter().any(|member| member.leader)
            && status.feature_level >= u32::from(SUPPORTED_LEVEL.0)
        {
            return Ok(());
        }
        if begun.elapsed() > READY_TIMEOUT {
            return Err(status.err().map_or_else(|| Failure::failed("the replicas did not form a group in time"), Failure::from));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Applies documents. Does not report the capacities in the documents, because the clusters' agents report them.
///
/// # Errors
/// The failure of the first document that cannot be applied.
pub async fn declare(client: &Client, loaded: &[Loaded]) -> Result<(), Failure> {
    let mut first = None;
    let mode = ApplyOptions { skip_capacity: true, ..ApplyOptions::default() };
    apply_all(client, loaded, mode, |done| first = first.take().or(done.result.err())).await?;
    first.map_or(Ok(()), Err)
}

/// Waits until every cluster that is not rented has reported its capacity.
///
/// # Errors
/// The time limit is over. The message names a cluster that has not reported.
pub async fn until_reported(client: &Client) -> Result<(), Failure> {
    let begun = std::time::Instant::now();
    loop {
        let clusters = client.clusters(false).await?;
        let orders = roadstead_controllers::spill::round::list_orders(client).await?.orders;
        let mut own = clusters.iter().filter(|cluster| orders.iter().all(|order| order.name != cluster.name));
        let missing = own.find(|cluster| cluster.status.as_ref().is_none_or(|status| status.report_time.is_none()));
        match missing {
            None => return Ok(()),
            Some(cluster) if begun.elapsed() > READY_TIMEOUT => {
                return Err(Failure::failed(format!("cluster/{} has not reported in time", cluster.name)));
            }
            Some(_) => tokio::time::sleep(POLL).await,
        }
    }
}

/// Number of documents of a kind.
#[must_use]
pub fn count(loaded: &[Loaded], kind: Kind) -> usize {
    loaded.iter().filter(|item| item.document.spec.kind() == kind).count()
}

/// Listens on loopback, at the port that `file` has from the last start. If there is none or it is taken, the system chooses a port, which
/// is then stored in `file`.
///
/// # Errors
/// No port is free, or the file cannot be written.
pub async fn listen_again(file: &Path) -> Result<TcpListener, Failure> {
    let last = std::fs::read_to_string(file).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0);
    let listener = TcpListener::bind(&[last, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))[..]).await?;
    let port = listener.local_addr()?.port();
    if port != last {
        std::fs::write(file, format!("{port}\n")).map_err(|error| Failure::failed(format!("cannot write {}: {error}", file.display())))?;
    }
    Ok(listener)
}

fn free_address() -> Result<String, Failure> {
    Ok(free_loopback_address()?.to_string())
}
