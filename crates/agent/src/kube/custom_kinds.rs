//! Finds the custom kinds that a namespace can hold. `join` grants the right to list them, and a move names the objects that it leaves behind.

use kube::discovery::{ApiResource, Scope, verbs};
use kube::{Client, Discovery};

/// Groups of the Kubernetes project whose kinds are custom resources.
const ADD_ONS: [&str; 4] = ["autoscaling.k8s.io", "gateway.networking.k8s.io", "groupsnapshot.storage.k8s.io", "snapshot.storage.k8s.io"];

/// The namespaced custom kinds that a cluster serves, sorted by group and name. Every account may ask for them.
///
/// # Errors
/// Errors of the API server.
pub async fn custom_kinds(client: &Client) -> Result<Vec<ApiResource>, kube::Error> {
    let served = Discovery::new(client.clone()).run_aggregated().await?;
    let is_custom = |group: &str| ADD_ONS.contains(&group) || group.contains('.') && !group.ends_with(".k8s.io");
    let resources = served.groups().filter(|group| is_custom(group.name())).flat_map(kube::discovery::ApiGroup::resources_by_stability);
    // A kind that cannot be deleted is a view of other data, such as metrics.
    let stored = resources.filter(|(_, it)| it.scope == Scope::Namespaced && it.supports_operation(verbs::DELETE));
    let mut kinds: Vec<ApiResource> = stored.filter(|(_, it)| it.supports_operation(verbs::LIST)).map(|(kind, _)| kind).collect();
    kinds.sort_by(|a, b| (&a.group, &a.plural).cmp(&(&b.group, &b.plural)));
    Ok(kinds)
}
