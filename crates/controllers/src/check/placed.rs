//! Creates and changes the run's tenant in the placement service. It never waits for a place, because room might be rented for it.

use roadstead_api::v1;
use roadstead_client::{Error, request_id, send};
use roadstead_documents::class::ClassSpec;
use roadstead_documents::tenant::TenantSpec;
use serde_json::{Value, json};

use super::run::{OWNER, Run, text, until};
use super::sample::WEB;

fn wire(spec: &Value) -> Result<Option<v1::TenantSpec>, String> {
    serde_json::from_value::<TenantSpec>(spec.clone()).map(|spec| Some(v1::TenantSpec::from(&spec))).map_err(text)
}

impl Run {
    pub(super) async fn put_class(&self, class: &ClassSpec) -> Result<(), Error> {
        let class = Some(class.to_wire(OWNER));
        let request = v1::PutClassRequest { request_id: request_id(), class, dry_run: false, skip_newest: true, from_backup: false };
        send!(self.service, "create the class", fleet, put_class, request).map(drop)
    }

    /// The `spec` of a tenant that must run in the checked cluster.
    pub(super) fn pinned_spec(&self) -> Value {
        json!({"owner": OWNER, "class": format!("{OWNER}@{}", self.id), "constraints": {"cluster": self.site.cluster, "tolerations": [{}]}})
    }

    /// Places the tenant, and waits until it runs. Returns its namespace.
    pub(super) async fn start(&self, spec: &Value) -> Result<String, String> {
        let (name, spec) = (self.name.clone(), wire(spec)?);
        let request = v1::PlaceTenantRequest { request_id: request_id(), name, spec, wait: Some(false), dry_run: false };
        send!(self.service, "place the tenant", placement, place_tenant, request).map_err(text)?;
        let namespace = format!("{}-{}", self.name, self.service.tenant(&self.name, false).await.map_err(text)?.uid);
        until(self.options.within, || self.copy_pull_secret(&namespace)).await?;
        until(self.options.within, || self.runs()).await?;
        self.outcome(&namespace, WEB).await?;
        Ok(namespace)
    }

    pub(super) async fn update(&self, spec: &Value) -> Result<(), String> {
        let request =
            v1::UpdateTenantRequest { request_id: request_id(), name: self.name.clone(), spec: wire(spec)?, ..Default::default() };
        send!(self.service, "change the tenant", placement, update_tenant, request).map(drop).map_err(text)
    }

    pub(super) async fn tenant_status(&self) -> Result<v1::TenantStatus, String> {
        Ok(self.service.tenant(&self.name, false).await.map_err(text)?.status.unwrap_or_default())
    }

    async fn runs(&self) -> Result<(), String> {
        let status = self.tenant_status().await?;
        if status.phase() == v1::Phase::Running {
            return Ok(());
        }
        Err(format!("the agent has not started the tenant: {}", status.trouble.map_or(status.reason, |trouble| trouble.why)))
    }
}
