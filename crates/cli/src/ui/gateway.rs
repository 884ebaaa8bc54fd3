//! Passes calls of the page to the placement service. Requests and answers are the API's messages in the JSON mapping of Protocol Buffers.

use std::collections::BTreeMap;

use prost_reflect::{DynamicMessage, MethodDescriptor, Value};
use roadstead_client::{Client, Services, request_id};
use roadstead_wire::json::{DynamicCodec, from_json, grpc_path, method, to_json};
use tonic::{Request, Response, Status};

use crate::failure::{Exit, Failure};
use crate::verbs::status;

/// The methods that the page calls, by service. A session cannot reach any other method, such as those for secrets, tokens and members.
const METHODS: [(&str, &[&str]); 10] = [
    ("AdminService", &["GetHealth"]),
    ("BackupService", &["ListBackupStores", "ListBackups", "CreateBackup", "RestoreTenant", "AbortRestore"]),
    ("FleetService", &["ListClusters", "GetCluster", "CordonCluster", "UncordonCluster", "AllowRemovals", "ListClasses", "ListPools"]),
    ("InstanceService", &["GetAddresses", "GetLogs"]),
    (
        "PlacementService",
        &["ListTenants", "ExplainTenant", "ListTenantEvents", "UpdateTenant", "ReleaseTenant", "UndeleteTenant", "ControlSleep"],
    ),
    ("MigrationService", &["ListMigrations", "GetMigration", "MoveTenant", "ControlMigration", "GetDrain", "DrainCluster"]),
    ("PlanService", &["ListPlans", "GetPlan", "CreatePlan", "ControlPlan", "GetHeadroom"]),
    ("RolloutService", &["ListRollouts", "GetRollout", "StartRollout", "ControlRollout", "UndoRollout"]),
    ("SpillService", &["GetFillHistory", "GetForecast", "GetSpend", "ListOrders"]),
    ("UsageService", &["GetUsage"]),
];

/// A client for the methods in [`METHODS`].
pub(super) struct Gateway {
    client: Client,
    /// Methods by names such as `FleetService/GetCluster`.
    methods: BTreeMap<String, MethodDescriptor>,
}

impl Gateway {
    pub(super) fn new(client: Client) -> Self {
        Self { client, methods: methods() }
    }

    /// Calls a method, with the retries of every other command. Returns the answer as JSON.
    pub(super) async fn call(&self, name: &str, json: &[u8]) -> Result<Vec<u8>, Failure> {
        let method = self.methods.get(name).ok_or_else(|| Failure::new(Exit::NotFound, format!("the page has no method {name}")))?;
        let request = parse(method, json).map_err(|error| Failure::usage(format!("the request for {name} is not valid: {error}")))?;
        let answer = if method.name() == "GetHealth" {
            // An older service lacks this method, and `status::read` then lists its objects.
            let (health, mut answer) = (status::read(&self.client).await?, DynamicMessage::new(method.output()));
            answer.transcode_from(&health).expect("the descriptors come from the same build");
            answer
        } else {
            let sent = self.client.call(&in_words(method.name()), |services| send(services, method.clone(), request.clone())).await;
            sent.map_err(|error| match &error {
                roadstead_client::Error::Call { status, .. } if status.code() == tonic::Code::Unauthenticated => {
                    Failure::from(error).hint("then start `roadstead ui` again")
                }
                _ => Failure::from(error),
            })?
        };
        to_json(&answer).map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))
    }
}

fn methods() -> BTreeMap<String, MethodDescriptor> {
    let names = METHODS.iter().flat_map(|(service, names)| names.iter().map(move |name| (*service, *name)));
    names.filter_map(|(service, name)| Some((format!("{service}/{name}"), method(service, name)?))).collect()
}

/// Parses a request. A write gets its request id here, so that all attempts have the same id.
fn parse(method: &MethodDescriptor, json: &[u8]) -> Result<DynamicMessage, serde_json::Error> {
    let mut request = from_json(method.input(), json)?;
    if let Some(field) = method.input().get_field_by_name("request_id") {
        request.set_field(&field, Value::String(request_id()));
    }
    Ok(request)
}

async fn send(services: Services, method: MethodDescriptor, request: DynamicMessage) -> Result<Response<DynamicMessage>, Status> {
    let mut client = services.any();
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    client.unary(Request::new(request), grpc_path(&method), DynamicCodec { answer: method.output() }).await
}

/// Turns `ListClusters` into `list clusters`, which begins the message of a failure.
fn in_words(method: &str) -> String {
    let mut words = String::new();
    for letter in method.chars() {
        if letter.is_ascii_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use roadstead_api::v1;

    use super::*;

    #[test]
    fn every_listed_method_exists_and_has_one_request_and_one_answer() {
        assert_eq!(methods().len(), METHODS.iter().map(|(_, names)| names.len()).sum::<usize>());
        assert!(methods().values().all(|method| !method.is_client_streaming() && !method.is_server_streaming()));
    }

    #[test]
    fn a_write_gets_a_request_id() {
        let request = parse(&methods()["FleetService/CordonCluster"], br#"{"name": "eu-1"}"#).unwrap();
        let request: v1::CordonClusterRequest = request.transcode_to().unwrap();
        assert_eq!(request.name, "eu-1");
        assert_eq!(uuid::Uuid::parse_str(&request.request_id).unwrap().get_version_num(), 7);
    }
}
