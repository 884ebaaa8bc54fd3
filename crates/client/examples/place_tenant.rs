//! Places a tenant, and waits until it runs. Arguments: the address of a replica, and the files of authority, certificate and key.

use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::watch_event::Object;
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_client::{Client, Context, request_id, send};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [server, ca, cert, key] = &arguments[..] else { return Err("arguments: HOST:PORT CA CERT KEY".into()) };
    let context = Context { servers: vec![server.clone()], ca: ca.into(), cert: cert.into(), key: key.into() };
    let client = Client::new(&context, Duration::from_secs(30))?;

    let spec = v1::TenantSpec { owner: "acme-gmbh".into(), class: "shop".into(), version: "3.2.0".into(), ..Default::default() };
    let request = v1::PlaceTenantRequest { request_id: request_id(), name: "acme".into(), spec: Some(spec), ..Default::default() };
    send!(client, "place tenant/acme", placement, place_tenant, request)?;

    let mut watch = Follow::new(client, v1::WatchRequest { with_initial_state: true, ..Default::default() });
    loop {
        if let WatchUpdate::Event(_, event) = watch.next().await?
            && let Some(Object::Tenant(tenant)) = event.object
            && tenant.name == "acme"
            && let Some(status) = tenant.status.filter(|status| status.phase() == v1::Phase::Running)
        {
            println!("acme runs in {}", status.binding.unwrap_or_default().cluster);
            return Ok(());
        }
    }
}
