//! Frequent calls, such as reading all objects of a kind page by page.

use roadstead_api::v1;

use crate::error::Error;
use crate::retry::Client;
use crate::send;

/// Objects per page.
const PAGE_SIZE: u32 = 1000;

/// The consistency of a read. If `stale`, any replica answers from its own state; otherwise the read is linearizable.
#[must_use]
pub fn consistency(stale: bool) -> i32 {
    let consistency = if stale { v1::Consistency::Stale } else { v1::Consistency::Linearizable };
    consistency.into()
}

impl Client {
    /// All backup stores.
    pub async fn stores(&self, stale: bool) -> Result<Vec<v1::BackupStore>, Error> {
        Ok(send!(self, "list backup stores", backup, list_backup_stores, v1::ListBackupStoresRequest { consistency: consistency(stale) })?
            .stores)
    }

    /// One backup store.
    pub async fn store(&self, name: &str, stale: bool) -> Result<v1::BackupStore, Error> {
        let found = self.stores(stale).await?.into_iter().find(|store| store.name == name);
        found.ok_or_else(|| Error::NotListed { kind: "backup store", name: name.to_owned() })
    }

    /// Tenants that match a filter, at most `limit`.
    pub async fn tenants(&self, filter: &str, stale: bool, limit: usize) -> Result<Vec<v1::Tenant>, Error> {
        let page_size = PAGE_SIZE.min(u32::try_from(limit).unwrap_or(u32::MAX));
        self.tenants_by_page(page_size, filter, stale, limit, |_| true).await
    }

    /// The first `limit` tenants that match `filter`, which the service checks, and `is_wanted`, which this client checks.
    pub async fn tenants_wanted(
        &self,
        filter: &str,
        stale: bool,
        limit: usize,
        is_wanted: impl Fn(&v1::Tenant) -> bool,
    ) -> Result<Vec<v1::Tenant>, Error> {
        self.tenants_by_page(PAGE_SIZE, filter, stale, limit, is_wanted).await
    }

    async fn tenants_by_page(
        &self,
        page_size: u32,
        filter: &str,
        stale: bool,
        limit: usize,
        is_wanted: impl Fn(&v1::Tenant) -> bool,
    ) -> Result<Vec<v1::Tenant>, Error> {
        let mut request =
            v1::ListTenantsRequest { page_size, page_token: String::new(), filter: filter.to_owned(), consistency: consistency(stale) };
        let mut found = Vec::new();
        loop {
            let answer = send!(self, "list tenants", placement, list_tenants, &request)?;
            found.extend(answer.tenants.into_iter().filter(&is_wanted));
            request.page_token = answer.next_page_token;
            if request.page_token.is_empty() || found.len() >= limit {
                found.truncate(limit);
                return Ok(found);
            }
        }
    }

    /// Stores the digest of a cluster's join token. Returns the time at which the token expires.
    pub async fn put_token(&self, request: &v1::PutTokenRequest) -> Result<prost_types::Timestamp, Error> {
        let what = format!("create a token for cluster/{}", request.cluster);
        let answer = send!(self, &what, join, put_token, request)?;
        Ok(answer.until.unwrap_or_default())
    }

    pub async fn tenant(&self, name: &str, stale: bool) -> Result<v1::Tenant, Error> {
        let request = v1::GetTenantRequest { name: name.to_owned(), consistency: consistency(stale) };
        let answer = send!(self, &format!("get tenant/{name}"), placement, get_tenant, request)?;
        Ok(answer.tenant.unwrap_or_default())
    }

    /// All clusters.
    pub async fn clusters(&self, stale: bool) -> Result<Vec<v1::Cluster>, Error> {
        let mut request = v1::ListClustersRequest { page_size: PAGE_SIZE, page_token: String::new(), consistency: consistency(stale) };
        let mut found = Vec::new();
        loop {
            let answer = send!(self, "list clusters", fleet, list_clusters, &request)?;
            found.extend(answer.clusters);
            request.page_token = answer.next_page_token;
            if request.page_token.is_empty() {
                return Ok(found);
            }
        }
    }

    pub async fn cluster(&self, name: &str, stale: bool) -> Result<v1::Cluster, Error> {
        let request = v1::GetClusterRequest { name: name.to_owned(), consistency: consistency(stale) };
        let answer = send!(self, &format!("get cluster/{name}"), fleet, get_cluster, request)?;
        Ok(answer.cluster.unwrap_or_default())
    }

    /// Lists the moves from and to a cluster, or all moves if `cluster` is empty. Moves in progress come first, then queued moves in queue order.
    pub async fn migrations(&self, cluster: &str, stale: bool) -> Result<Vec<v1::Migration>, Error> {
        let mut request = v1::ListMigrationsRequest {
            page_size: PAGE_SIZE,
            cluster: cluster.to_owned(),
            page_token: String::new(),
            consistency: consistency(stale),
        };
        let mut found = Vec::new();
        loop {
            let answer = send!(self, "list migrations", migration, list_migrations, &request)?;
            found.extend(answer.migrations);
            request.page_token = answer.next_page_token;
            if request.page_token.is_empty() {
                return Ok(found);
            }
        }
    }

    /// All pools.
    pub async fn pools(&self, stale: bool) -> Result<Vec<v1::Pool>, Error> {
        let request = v1::ListPoolsRequest { consistency: consistency(stale) };
        let answer = send!(self, "list pools", fleet, list_pools, request)?;
        Ok(answer.pools)
    }

    /// All class versions, without their templates.
    pub async fn classes(&self, stale: bool) -> Result<Vec<v1::Class>, Error> {
        let request = v1::ListClassesRequest { consistency: consistency(stale) };
        let answer = send!(self, "list classes", fleet, list_classes, request)?;
        Ok(answer.classes)
    }

    /// One class version, with its template.
    pub async fn class(&self, name: &str, version: &str, stale: bool) -> Result<v1::Class, Error> {
        let request = v1::GetClassRequest { name: name.to_owned(), version: version.to_owned(), consistency: consistency(stale) };
        let answer = send!(self, &format!("get class/{name}@{version}"), fleet, get_class, request)?;
        Ok(answer.class.unwrap_or_default())
    }

    pub async fn policy(&self, stale: bool) -> Result<v1::Policy, Error> {
        let request = v1::GetPolicyRequest { consistency: consistency(stale) };
        let answer = send!(self, "get policy", fleet, get_policy, request)?;
        Ok(answer.policy.unwrap_or_default())
    }

    /// Status of all replicas, as known to the replica that answers.
    pub async fn status(&self) -> Result<v1::GetStatusResponse, Error> {
        send!(self, "status", admin, get_status, v1::GetStatusRequest {})
    }
}
