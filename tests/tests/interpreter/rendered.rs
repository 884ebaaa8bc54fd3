//! Tenants of a class. The product's own code parses and renders the class.

use std::sync::Arc;

use anyhow::{Result, anyhow};
use roadstead_agent::interpreter::DesiredTenant;
use roadstead_class::{Class, Site, namespace_of, render};
use roadstead_core::model::intent::{TenantIntent, VolumeIntent};
use roadstead_core::model::{
    Bytes, ClassVersion, Millicores, Millis, Name, Owner, PodSize, Requests, Resources, Revision, Role, ShardId, TenantId, VolumeSpec,
};
use serde_json::{Value, json};

use crate::interpreter::world::name;

/// The default epoch of tenants.
const EPOCH: u64 = 3;
const GIB: u64 = 1 << 30;

/// A class without pods. The fields are those that tests change.
pub(crate) struct Shop {
    pub(crate) secrets: Value,
    /// Names of the volumes. Each volume has 1 GiB.
    pub(crate) volumes: &'static [&'static str],
    /// YAML documents in addition to the ConfigMap `settings`.
    pub(crate) manifests: &'static str,
    pub(crate) network: Value,
    pub(crate) site: Site,
}

impl Default for Shop {
    fn default() -> Self {
        let site = Site { other_storage: Some("fast".to_owned()), ..Site::default() };
        Self { secrets: json!([]), volumes: &[], manifests: "", network: json!({}), site }
    }
}

fn tenant_name(id: u64) -> Name {
    name(&format!("tenant-{id}"))
}

/// The namespace of a tenant.
pub(crate) fn namespace(id: u64) -> String {
    namespace_of(&tenant_name(id), TenantId(id))
}

impl Shop {
    fn version(&self) -> ClassVersion {
        let settings = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {theme: plain}}\n---\n";
        let content = format!("{settings}{}", self.manifests);
        let template = json!({"manifests": [{"file": "shop.yaml", "content": content}], "secrets": self.secrets, "network": self.network});
        let storage = Bytes(GIB * self.volumes.len() as u64);
        let total = Resources { cpu: Millicores(1000), memory: Bytes(GIB), pods: 4, storage, attachments: self.volumes.len() as u64 };
        let volume = |volume: &&str| VolumeSpec { name: name(volume), size: Bytes(GIB), storage: "fast".to_owned(), grow: true };
        ClassVersion {
            name: name("shop"),
            version: "1".to_owned(),
            requests: Requests { total, largest_pod: PodSize { cpu: Millicores(100), memory: Bytes(GIB / 8) } },
            volumes: self.volumes.iter().map(volume).collect(),
            retain: Millis(0),
            values_schema: String::new(),
            backup: None,
            spares: None,
            template: template.to_string(),
            created: Revision::default(),
        }
    }

    /// A tenant of this class that should run.
    pub(crate) fn tenant(&self, id: u64) -> Result<DesiredTenant> {
        self.tenant_of(id, EPOCH, &[])
    }

    /// Like [`Shop::tenant`], in another epoch.
    pub(crate) fn tenant_in(&self, id: u64, epoch: u64) -> Result<DesiredTenant> {
        self.tenant_of(id, epoch, &[])
    }

    /// Like [`Shop::tenant`], with hostnames.
    pub(crate) fn tenant_with_hostnames(&self, id: u64, hostnames: &[String]) -> Result<DesiredTenant> {
        self.tenant_of(id, EPOCH, hostnames)
    }

    fn tenant_of(&self, id: u64, epoch: u64, hostnames: &[String]) -> Result<DesiredTenant> {
        let class = Class::parse(&self.version()).map_err(|findings| anyhow!("{findings:?}"))?;
        let volume =
            |spec: &VolumeSpec| VolumeIntent { name: spec.name.clone(), size: spec.size, storage: spec.storage.clone(), uid: None };
        let intent = TenantIntent {
            id: TenantId(id),
            epoch: Revision { index: epoch, ..Revision::default() },
            shard: ShardId(0),
            role: Role::Run,
            name: tenant_name(id),
            owner: Owner::new("acme").expect("the owner is valid"),
            class: class.name.clone(),
            version: class.version.clone(),
            values: "{}".to_owned(),
            hostnames: hostnames.to_vec(),
            volumes: class.volumes.iter().map(volume).collect(),
            requests: class.requests,
            removal_approved: false,
            adoption: None,
            refill: None,
            deny_egress: false,
            sleep: Default::default(),
            spare: None,
            links: Default::default(),
            restore: Default::default(),
            vacated: Default::default(),
            secrets: Default::default(),
            copy: None,
        };
        let rendered = render(&class, &intent, &self.site)?;
        Ok(DesiredTenant { intent, rendered: Ok(Arc::new(rendered)) })
    }
}
