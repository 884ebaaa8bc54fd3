//! Reads the placement service for a support bundle. Every answer passes through [`Allowed`].

use futures::future::join_all;
use prost_reflect::{DynamicMessage, MethodDescriptor};
use roadstead_api::v1;
use roadstead_client::{Client, Context, Services};
use roadstead_wire::json::{DynamicCodec, from_json, grpc_path, method};
use serde_json::{Map, Value, json};
use tonic::{Request, Response, Status};

use super::allowed::{Allowed, MAX_ITEMS, TenantValues};
use super::bundle::Bundle;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};

/// The most tenants whose events are read. Each tenant needs a call of its own.
const MAX_HISTORIES: usize = 100;

/// Files with their service and method. These methods also answer without a leader.
const LISTS: [(&str, &str, &str); 8] = [
    ("policy.json", "FleetService", "GetPolicy"),
    ("pools.json", "FleetService", "ListPools"),
    ("clusters.json", "FleetService", "ListClusters"),
    ("classes.json", "FleetService", "ListClasses"),
    ("migrations.json", "MigrationService", "ListMigrations"),
    ("plans.json", "PlanService", "ListPlans"),
    ("rollouts.json", "RolloutService", "ListRollouts"),
    ("orders.json", "SpillService", "ListOrders"),
];
/// Files of tenants with their filters. Events are read for the first tenants in this sequence.
const TENANTS: [(&str, &str); 3] = [
    ("tenants-in-trouble.json", "trouble = true"),
    ("tenants-pending.json", "phase = PENDING"),
    ("spares-in-trouble.json", "spare = true AND trouble = true"),
];
const EVENTS: &str = "tenant-events.json";
const NEEDS_LEADER: &str = "only a service with a leader returns this part";

pub(super) async fn collect(connection: &Connection, bundle: &mut Bundle) {
    let (client, knows_leader) = match replicas(connection, bundle).await {
        Ok(found) => found,
        Err(failure) => return bundle.miss("all files of the placement service", &failure.message),
    };
    let mut reader = Reader { client, is_stale: false };
    let health = if knows_leader {
        reader.call("AdminService", "GetHealth", json!({})).await
    } else {
        Err(Failure::new(Exit::Unavailable, NEEDS_LEADER))
    };
    reader.is_stale = health.as_ref().is_err_and(|failure| failure.exit == Exit::Unavailable);
    reader.store(bundle, "health.json", health.and_then(allowed));
    let (lists, tenants) = tokio::join!(
        join_all(LISTS.map(|(_, service, name)| reader.call(service, name, json!({})))),
        join_all(TENANTS.map(|(_, filter)| reader.tenants(filter))),
    );
    for ((file, ..), answer) in LISTS.into_iter().zip(lists) {
        reader.store(bundle, file, answer.and_then(allowed));
    }
    let mut listed = Vec::new();
    for ((file, _), answer) in TENANTS.into_iter().zip(tenants) {
        let answer = answer.map(|(shown, tenants)| {
            listed.extend(tenants);
            shown
        });
        reader.store(bundle, file, answer);
    }
    reader.events(bundle, &listed).await;
}

/// Stores the status of every replica. Returns a client for the replicas that have answered, and whether one of them knows a leader.
async fn replicas(connection: &Connection, bundle: &mut Bundle) -> Result<(Client, bool), Failure> {
    let context = connection.resolve()?;
    let (mut answered, mut statuses) = (Vec::new(), Map::new());
    for (address, answer) in Client::new(&context, connection.timeout)?.status_of_members().await? {
        match answer {
            Ok(status) => {
                let mut message = DynamicMessage::new(find("AdminService", "GetStatus").output());
                message.transcode_from(&status).map_err(unreadable)?;
                // Behind a load balancer, replicas share an address.
                let key = if statuses.contains_key(&address) { format!("{address} {}", status.member_id) } else { address.clone() };
                statuses.insert(key, allowed(message)?.json);
                answered.push((address, status));
            }
            Err(why) => bundle.miss(&format!("replica {address}"), &why),
        }
    }
    if answered.is_empty() {
        return Err(Failure::failed("no replica has answered"));
    }
    bundle.add_json("replicas.json", &statuses.into(), &format!("{} answered", answered.len()));
    let knows_leader = answered.iter().flat_map(|(_, status)| &status.members).any(|member| member.leader);
    // Stale reads go to the first replica, which should have the newest state.
    answered.sort_by_key(|(_, status)| std::cmp::Reverse(status.committed));
    let servers = answered.into_iter().map(|(address, _)| address).collect();
    Ok((Client::new(&Context { servers, ..context }, connection.timeout)?, knows_leader))
}

struct Reader {
    client: Client,
    /// Whether the service has no working leader, so that a replica answers from its own state.
    is_stale: bool,
}

impl Reader {
    /// Calls a method. Adds the consistency and the page size to `request`, if the method has these fields.
    async fn call(&self, service: &str, name: &str, mut request: Value) -> Result<DynamicMessage, Failure> {
        let method = find(service, name);
        let consistency = roadstead_client::calls::consistency(self.is_stale);
        for (field, value) in [("consistency", json!(consistency)), ("page_size", json!(MAX_ITEMS))] {
            if method.input().get_field_by_name(field).is_some() {
                request[field] = value;
            }
        }
        let request = from_json(method.input(), request.to_string().as_bytes()).map_err(unreadable)?;
        Ok(self.client.call(name, |services| send(services, method.clone(), request.clone())).await?)
    }

    /// The first page of the tenants that match a filter, and the name and values of each of these tenants.
    async fn tenants(&self, filter: &str) -> Result<(Allowed, Vec<(String, TenantValues)>), Failure> {
        let answer = self.call("PlacementService", "ListTenants", json!({ "filter": filter })).await?;
        let page: v1::ListTenantsResponse = answer.transcode_to().map_err(unreadable)?;
        let (mut shown, mut listed) = (allowed(answer)?, Vec::new());
        let items = shown.json.get_mut("tenants").and_then(Value::as_array_mut).into_iter().flatten();
        for (tenant, json) in page.tenants.into_iter().zip(items) {
            let values = TenantValues::parse(&tenant.spec.unwrap_or_default().values_json);
            values.hide_in(json);
            listed.push((tenant.name, values));
        }
        Ok((shown, listed))
    }

    async fn events(&self, bundle: &mut Bundle, tenants: &[(String, TenantValues)]) {
        if self.is_stale {
            return bundle.miss(EVENTS, NEEDS_LEADER);
        }
        let calls = tenants.iter().take(MAX_HISTORIES);
        let calls = calls.map(|(name, _)| self.call("PlacementService", "ListTenantEvents", json!({ "name": name })));
        let mut histories = Map::new();
        for ((name, values), answer) in tenants.iter().zip(join_all(calls).await) {
            match answer.and_then(allowed) {
                Ok(Allowed { mut json, .. }) => {
                    values.hide_in(&mut json);
                    histories.insert(name.clone(), json);
                }
                Err(failure) => bundle.miss(&format!("events of tenant/{name}"), &failure.message),
            }
        }
        let note = format!("{} of {} listed tenants", histories.len(), tenants.len());
        bundle.add_json(EVENTS, &histories.into(), &note);
    }

    fn store(&self, bundle: &mut Bundle, file: &str, answer: Result<Allowed, Failure>) {
        match answer {
            Ok(Allowed { json, is_shortened }) => {
                // An answer has at most one list at its top.
                let list = json.as_object().and_then(|fields| fields.iter().find_map(|(name, field)| Some((name, field.as_array()?))));
                let notes = [
                    list.map(|(name, items)| format!("{name}: {}", items.len())),
                    is_shortened.then(|| format!("lists end after {MAX_ITEMS} items")),
                    self.is_stale.then(|| "may be outdated".to_owned()),
                ];
                bundle.add_json(file, &json, &Vec::from_iter(notes.into_iter().flatten()).join("; "));
            }
            Err(failure) => bundle.miss(file, &failure.message),
        }
    }
}

fn find(service: &str, name: &str) -> MethodDescriptor {
    method(service, name).expect("this module names only methods of the API")
}

async fn send(services: Services, method: MethodDescriptor, request: DynamicMessage) -> Result<Response<DynamicMessage>, Status> {
    let mut client = services.any();
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    client.unary(Request::new(request), grpc_path(&method), DynamicCodec { answer: method.output() }).await
}

fn allowed(answer: DynamicMessage) -> Result<Allowed, Failure> {
    Allowed::of(answer).map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("cannot convert a message: {error}"))
}
