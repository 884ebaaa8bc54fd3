//! The placements and deletions that the service has acknowledged, as their caller knows them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, ensure};
use roadstead_api::v1;
use roadstead_client::{Client, send};

use super::witness::lock;
use crate::fleet::request_id;

/// Clones share their records.
#[derive(Clone, Debug, Default)]
pub struct Ledger(Arc<Mutex<BTreeMap<String, Record>>>);

#[derive(Clone, Debug)]
struct Record {
    uid: String,
    is_deleted: bool,
}

impl Ledger {
    pub(super) async fn place(&self, client: &Client, request: v1::PlaceTenantRequest) -> Result<()> {
        let request = v1::PlaceTenantRequest { request_id: request_id(), ..request };
        let tenant = send!(client, "place a tenant", placement, place_tenant, request)?.tenant.context("the answer has no tenant")?;
        lock(&self.0).insert(tenant.name, Record { uid: tenant.uid, is_deleted: false });
        Ok(())
    }

    pub(super) async fn delete(&self, client: &Client, name: String) -> Result<()> {
        let request = v1::ReleaseTenantRequest { request_id: request_id(), name: name.clone(), ..Default::default() };
        send!(client, "delete a tenant", placement, release_tenant, request)?;
        lock(&self.0).get_mut(&name).context("a tenant that was never placed is deleted")?.is_deleted = true;
        Ok(())
    }

    /// The number of placements, and the number of deletions.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        let records = lock(&self.0);
        (records.len(), records.values().filter(|record| record.is_deleted).count())
    }

    /// The name of each tenant that was not deleted, by uid.
    pub(super) fn living(&self) -> BTreeMap<String, String> {
        lock(&self.0).iter().filter(|(_, record)| !record.is_deleted).map(|(name, record)| (record.uid.clone(), name.clone())).collect()
    }

    /// Checks that these are exactly the living tenants. A deleted tenant is gone once its retention time has passed.
    pub(super) fn compare<'a>(&self, found: impl Iterator<Item = &'a v1::Tenant>) -> Result<()> {
        let mut living = self.living();
        for tenant in found {
            ensure!(living.remove(&tenant.uid).as_ref() == Some(&tenant.name), "{} was deleted or never placed, and exists", tenant.name);
        }
        ensure!(living.is_empty(), "{} acknowledged tenants are missing, such as {:?}", living.len(), living.first_key_value());
        Ok(())
    }
}
