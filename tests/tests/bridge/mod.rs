//! Tests of `roadstead bridge` and `roadstead export dns`, with a real API server and a real placement service.

mod objects;
mod outages;
pub(crate) mod dns;

use anyhow::{Result, ensure};
use roadstead_api::v1;
use roadstead_tests::bridged::Bridged;
use roadstead_tests::fleet::Fleet;
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use roadstead_wire::tenant_state::is_deleted;
use serde_json::{Value, json};

pub(crate) async fn start(controllers: bool) -> Result<Bridged> {
    Bridged::start(1, Fleet { clusters: 2, regions: 1, tenant_cap: 600 }, Options { controllers, ..Options::default() }).await
}

fn confirmed(mut object: Value) -> Value {
    object["metadata"]["annotations"] = json!({"roadstead.dev/confirm-deletion": object["metadata"]["name"]});
    object
}

async fn until_tenant(world: &Bridged, name: &str, holds: impl Fn(&v1::Tenant) -> bool) -> Result<v1::Tenant> {
    until(&format!("tenant/{name} has changed"), || async {
        let tenant = world.tenant(name).await?;
        ensure!(holds(&tenant), "{tenant:?}");
        Ok(tenant)
    })
    .await
}

/// Changes a tenant without its object.
async fn update(world: &Bridged, name: &str, change: impl FnOnce(&mut v1::TenantSpec)) -> Result<()> {
    let mut spec = world.tenant(name).await?.spec.unwrap_or_default();
    change(&mut spec);
    world.placing()?.update_tenant(v1::UpdateTenantRequest { name: name.to_owned(), spec: Some(spec), ..Default::default() }).await?;
    Ok(())
}

async fn check_none_is_deleted(world: &Bridged, count: usize) -> Result<()> {
    let all = roadstead_tests::tenants::all(&mut world.placing()?).await?;
    let deleted = Vec::from_iter(all.values().filter(|tenant| is_deleted(tenant)).map(|tenant| &tenant.name));
    ensure!(all.len() == count && deleted.is_empty(), "{} tenants, of which {deleted:?} are deleted", all.len());
    Ok(())
}

/// Ends the wait after a restore of the service.
async fn report_everything(world: &Bridged) -> Result<()> {
    for (mut agent, tenants) in world.agents().await? {
        agent.report_everything(&tenants).await?;
    }
    Ok(())
}
