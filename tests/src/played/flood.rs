//! One caller that sends far more calls at a time than it has a use for, as a program in a loop without a pause does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::transport::Channel;

use super::fleet::{DRAINED, FIRST, PlayedFleet};
use crate::fleet::{Placements, request_id};
use crate::tenants::Placing;

/// The number of calls in progress.
const AT_A_TIME: u64 = 1_000;
/// The number of connections to each replica.
const CONNECTIONS: usize = 4;
/// The name in the certificate of the client that floods.
const CLIENT: &str = "flood";

/// What the caller sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// A client reads tenants, one in each call.
    Reads,
    /// A client lists tenants with a filter for which the service reads all of them.
    Lists,
    /// A client changes labels, of one tenant in each call.
    Writes,
    /// An agent reports a capacity that differs each time.
    Reports,
}

/// Dropping this value ends the flood.
#[derive(Debug)]
pub struct Flood {
    answered: Arc<AtomicU64>,
    _callers: JoinSet<()>,
}

impl Flood {
    /// Starts to flood all replicas from `runtime`. A call that fails is repeated at once.
    ///
    /// # Errors
    /// If a certificate cannot be issued or used.
    pub fn start(fleet: &PlayedFleet, kind: Kind, runtime: &Handle) -> Result<Self> {
        let (cluster, client) = (&fleet.clusters[DRAINED], format!("client-{CLIENT}"));
        if !fleet.context(&client).cert.exists() {
            fleet.group.pki(&["issue", "client", CLIENT])?;
        }
        let stem = if kind == Kind::Reports { format!("agent-{}", cluster.name()) } else { client };
        let _in_runtime = runtime.enter();
        let replicas = fleet.group.replicas.iter().flat_map(|replica| [replica.number; CONNECTIONS]);
        let channels = replicas.map(|number| fleet.group.channel(number, &stem)).collect::<Result<Vec<_>>>()?;
        let (answered, mut callers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        for (tenant, channel) in (0..AT_A_TIME).zip(channels.into_iter().cycle()) {
            let (answered, uid) = (Arc::clone(&answered), cluster.uid());
            let name = Placements::new(FIRST).name(tenant);
            callers.spawn(async move {
                loop {
                    let is_answered = call(kind, channel.clone(), name.clone(), &uid, answered.load(Ordering::Relaxed)).await.is_ok();
                    answered.fetch_add(u64::from(is_answered), Ordering::Relaxed);
                }
            });
        }
        Ok(Self { answered, _callers: callers })
    }

    /// The number of calls that have succeeded.
    #[must_use]
    pub fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }
}

async fn call(kind: Kind, channel: Channel, name: String, cluster_uid: &str, number: u64) -> Result<(), Status> {
    match kind {
        Kind::Reads => Placing::new(channel).get_tenant(v1::GetTenantRequest { name, ..Default::default() }).await.map(drop),
        Kind::Lists => {
            let request = v1::ListTenantsRequest { filter: "label.flood = never".to_owned(), ..Default::default() };
            Placing::new(channel).list_tenants(request).await.map(drop)
        }
        Kind::Writes => {
            let labels = [("flood".to_owned(), request_id())].into();
            let request = v1::UpdateTenantRequest {
                request_id: request_id(),
                name,
                spec: Some(v1::TenantSpec { labels, ..Default::default() }),
                update_mask: Some(prost_types::FieldMask { paths: vec!["labels".to_owned()] }),
                ..Default::default()
            };
            Placing::new(channel).update_tenant(request).await.map(drop)
        }
        Kind::Reports => {
            let mut capacity = roadstead_wire::inventory::wire_capacity(&super::cluster::capacity(0));
            capacity.used_by_others.get_or_insert_default().memory_bytes = number % 1_000;
            let request = v1::ObserveRequest { uid: cluster_uid.to_owned(), capacity: Some(capacity), ..Default::default() };
            AgentServiceClient::new(channel).observe(request).await.map(drop)
        }
    }
}
