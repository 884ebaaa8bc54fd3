//! Declares a fleet over the API, and creates the requests that fill the fleet with tenants.

use anyhow::{Context, Result};
use futures::StreamExt;
use prost::Message;
use roadstead_api::v1;
use tonic::transport::Channel;
use uuid::Uuid;

use crate::client::repeated;

/// Number of clusters that are declared at the same time.
const DECLARED_AT_A_TIME: usize = 32;
/// Time after which a cluster counts as silent. It is the longest that a policy allows, because these clusters have no agents.
const SILENT_AFTER_SECONDS: i64 = 24 * 3600;
/// Number of owners of the tenants.
const OWNERS: u64 = 1_000;
/// Size of one encoded placement request. Benchmarks write values of this size to etcd. Each request is filled up to this size with a value
/// for the template.
pub const REQUEST_BYTES: usize = 200;
/// Bytes that the filling value needs in addition to its text, for tags and quotes.
const FILLING_OVERHEAD: usize = 12;
/// The only class of the fleet.
pub const CLASS: &str = "shop";
/// The version of the class.
pub const VERSION: &str = "1.0.0";
const GIB: u64 = 1 << 30;

/// The size of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct Fleet {
    /// Number of clusters, named `c0000`, `c0001`...
    pub clusters: u32,
    /// Number of regions, named `region-0`, `region-1`...
    pub regions: u32,
    /// Tenant cap of each cluster.
    pub tenant_cap: u32,
}

/// All requests that declare a fleet.
#[derive(Clone, Debug)]
pub struct Declarations {
    /// The only pool.
    pub pool: v1::PutPoolRequest,
    pub classes: Vec<v1::PutClassRequest>,
    pub policy: v1::PutPolicyRequest,
    /// Each cluster and the first report of its agent.
    pub clusters: Vec<(v1::PutClusterRequest, v1::ReportCapacityRequest)>,
}

impl Fleet {
    /// The requests that declare the fleet.
    #[must_use]
    pub fn declarations(self) -> Declarations {
        let spec =
            v1::PolicySpec { silent_after: Some(prost_types::Duration { seconds: SILENT_AFTER_SECONDS, nanos: 0 }), ..Default::default() };
        let policy = v1::Policy { spec: Some(spec), ..Default::default() };
        Declarations {
            pool: v1::PutPoolRequest { request_id: request_id(), pool: Some(pool()), ..Default::default() },
            classes: vec![v1::PutClassRequest { request_id: request_id(), class: Some(class()), ..Default::default() }],
            policy: v1::PutPolicyRequest { request_id: request_id(), policy: Some(policy), ..Default::default() },
            clusters: (0..self.clusters).map(|number| self.cluster(number)).collect(),
        }
    }

    fn cluster(self, number: u32) -> (v1::PutClusterRequest, v1::ReportCapacityRequest) {
        let name = cluster_name(number);
        let uid = Uuid::from_u128(0x726f_6164_7374_6561_8000_0000_0000_0000 + u128::from(number)).to_string();
        let spec = v1::ClusterSpec {
            uid: uid.clone(),
            provider: "own".to_owned(),
            region: format!("region-{}", number % self.regions.max(1)),
            pool: "home".to_owned(),
            tenant_cap: self.tenant_cap,
            ..Default::default()
        };
        let cluster = v1::Cluster { name: name.clone(), spec: Some(spec), ..Default::default() };
        let put = v1::PutClusterRequest { request_id: request_id(), cluster: Some(cluster), ..Default::default() };
        let tenants = u64::from(self.tenant_cap);
        let allocatable = v1::Resources {
            cpu_millicores: 500 * tenants,
            memory_bytes: GIB * tenants,
            pods: 4 * tenants,
            // The volumes of a class count in addition to its requests.
            storage_bytes: 10 * GIB * tenants,
            attachments: 2 * tenants,
        };
        let capacity = v1::Capacity { allocatable: Some(allocatable), used_by_others: Some(v1::Resources::default()), nodes: Vec::new() };
        (put, v1::ReportCapacityRequest { cluster: name, uid, capacity: Some(capacity), ..Default::default() })
    }

    /// Declares pool, class, policy and clusters over the API, and reports for each cluster a capacity that is enough for its tenant cap.
    ///
    /// # Errors
    /// The service's refusal.
    pub async fn declare(self, channel: &Channel) -> Result<()> {
        self.declarations().declare(channel).await
    }
}

impl Declarations {
    /// Sends the requests.
    ///
    /// # Errors
    /// The service's refusal.
    pub async fn declare(self, channel: &Channel) -> Result<()> {
        let fleet = v1::fleet_service_client::FleetServiceClient::new(channel.clone());
        repeated(|| async { fleet.clone().put_pool(self.pool.clone()).await }).await.context("failed to declare a pool")?;
        for class in &self.classes {
            repeated(|| async { fleet.clone().put_class(class.clone()).await }).await.context("failed to declare a class")?;
        }
        repeated(|| async { fleet.clone().put_policy(self.policy.clone()).await }).await.context("failed to set a policy")?;
        let mut declared = futures::stream::iter(self.clusters)
            .map(|(put, report)| {
                let fleet = fleet.clone();
                async move {
                    let name = report.cluster.clone();
                    repeated(|| async { fleet.clone().put_cluster(put.clone()).await })
                        .await
                        .with_context(|| format!("failed to declare {name}"))?;
                    repeated(|| async { fleet.clone().report_capacity(report.clone()).await })
                        .await
                        .with_context(|| format!("failed to report the capacity of {name}"))?;
                    Ok::<_, anyhow::Error>(())
                }
            })
            .buffer_unordered(DECLARED_AT_A_TIME);
        while let Some(result) = declared.next().await {
            result?;
        }
        Ok(())
    }
}

#[must_use]
pub fn cluster_name(number: u32) -> String {
    format!("c{number:04}")
}

/// A new request id.
#[must_use]
pub fn request_id() -> String {
    Uuid::now_v7().to_string()
}

fn pool() -> v1::Pool {
    let spec = v1::PoolSpec { kind: v1::pool_spec::Kind::Home.into(), policy: v1::pool_spec::Policy::Spread.into(), ..Default::default() };
    v1::Pool { name: "home".to_owned(), spec: Some(spec), revision: None, status: None }
}

fn class() -> v1::Class {
    let total = v1::Resources { cpu_millicores: 500, memory_bytes: GIB, pods: 4, storage_bytes: 5 * GIB, attachments: 1 };
    let largest_pod = v1::PodSize { cpu_millicores: 250, memory_bytes: GIB / 2 };
    v1::Class {
        name: CLASS.to_owned(),
        version: VERSION.to_owned(),
        requests: Some(v1::Requests { total: Some(total), largest_pod: Some(largest_pod) }),
        volumes: vec![v1::VolumeSpec { name: "data".to_owned(), size_bytes: 5 * GIB, storage: "fast".to_owned(), grow: true }],
        retain: Some(prost_types::Duration { seconds: 3600, nanos: 0 }),
        // The service refuses values that the schema does not name.
        values_schema_json: r#"{"properties": {"note": {"type": "string"}}}"#.to_owned(),
        ..Default::default()
    }
}

/// Placement requests by number. The same number always gives the same tenant and request id, so that sending the request again is a retry.
#[derive(Clone, Debug)]
pub struct Placements {
    /// When this value was created, in milliseconds since 1970. This time is part of the request ids.
    born_ms: u64,
    prefix: String,
}

impl Placements {
    /// Placement requests for tenants whose names begin with the prefix.
    ///
    /// # Panics
    /// If the clock shows a time before 1970.
    #[must_use]
    pub fn new(prefix: &str) -> Self {
        let born = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("the clock shows a time after 1970");
        Self { born_ms: u64::try_from(born.as_millis()).expect("milliseconds since 1970 fit in 64 bits"), prefix: prefix.to_owned() }
    }

    /// The name of the tenant with this number.
    #[must_use]
    pub fn name(&self, number: u64) -> String {
        format!("{}-{number:08}", self.prefix)
    }

    /// The request that places the tenant with this number.
    #[must_use]
    pub fn request(&self, number: u64) -> v1::PlaceTenantRequest {
        // The ids contain a hash of the prefix, so that requests with different prefixes have different ids.
        let salt = self.prefix.bytes().fold(0u16, |sum, byte| sum.wrapping_mul(31).wrapping_add(u16::from(byte)));
        let mut random = [0; 10];
        random[..2].copy_from_slice(&salt.to_be_bytes());
        random[2..].copy_from_slice(&number.to_be_bytes());
        let id = uuid::Builder::from_unix_timestamp_millis(self.born_ms, &random).into_uuid();
        let spec = v1::TenantSpec {
            owner: format!("owner-{:03}", number % OWNERS),
            class: CLASS.to_owned(),
            version: VERSION.to_owned(),
            hostnames: vec![format!("{}.shop.example", self.name(number))],
            ..Default::default()
        };
        let mut request =
            v1::PlaceTenantRequest { request_id: id.to_string(), name: self.name(number), spec: Some(spec), ..Default::default() };
        let missing = REQUEST_BYTES.saturating_sub(request.encoded_len() + FILLING_OVERHEAD);
        if let Some(spec) = request.spec.as_mut() {
            spec.values_json = format!("{{\"note\":\"{}\"}}", "x".repeat(missing));
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placement_request_has_the_size_of_values_for_etcd() {
        let request = Placements::new("bench").request(7);
        assert!(request.encoded_len().abs_diff(REQUEST_BYTES) <= 4, "{} bytes", request.encoded_len());
    }

    #[test]
    fn each_number_always_gives_its_own_request() {
        let placements = Placements::new("bench");
        assert_eq!(placements.request(7), placements.request(7));
        assert_ne!(placements.request(7).request_id, placements.request(8).request_id);
        assert_eq!(Uuid::parse_str(&placements.request(7).request_id).unwrap().get_version_num(), 7);
    }
}
