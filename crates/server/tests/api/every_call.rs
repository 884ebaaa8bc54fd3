//! With an agent's certificate, no call gives access to tenants in other clusters.
//!
//! The test finds all calls in the descriptors of the API, and generates messages that name tenants in another cluster. So the test covers new calls
//! automatically.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use roadstead_api::v1;
use roadstead_core::model::SUPPORTED_LEVEL;
use roadstead_server::auth::TABLE;
use roadstead_wire::identity::Role;
use tonic::{Code, Request, Status};

use crate::api::authorisation::Raw;
use crate::api::retrying::RetryingChannel;
use crate::api::world::{World, new_id, place, reason, spec};
use crate::harness::{TIMEOUT, until};

/// A text in the victims' specs, which no answer to the malicious agent may contain.
const SECRET: &str = "secret-of-the-victim";
/// The UID of a victim's volume.
const VOLUME: &str = "0c9ee5b2-52b8-4d7c-9a5e-2f3a1b0c4d5e";
/// The number of values that are tried for each enum. It covers all observed states of a tenant.
const VALUES: u64 = 5;
/// The depth to which nested messages are generated.
const DEPTH: usize = 4;
/// How long the first attempt waits for each part of an answer. On a busy machine, all calls are repeated with longer times until the agent of
/// the victim's cluster gets the secret.
const READ_FOR: Duration = Duration::from_millis(60);

/// A tenant outside of the malicious agent's cluster.
struct Victim {
    name: String,
    uid: String,
    /// The victim's cluster; for the pending victim, the cluster of the placed victim.
    cluster: String,
    epoch: v1::Revision,
}

/// Which values the fields of a message get.
#[derive(Clone, Copy, Debug)]
struct Fill {
    /// Whether the field `name` contains the victim's cluster instead of the victim.
    names_cluster: bool,
    /// Whether the fields `cluster` and `uid` contain the malicious agent's cluster instead of the victim's cluster.
    own: bool,
    /// The value of all boolean fields.
    boolean: bool,
    /// Whether fields of type `Revision` are set. The field `epoch` is always set.
    revisions: bool,
    /// The value of enum fields. Enums with fewer values get the value 1.
    value: u64,
}

/// All combinations of these settings.
fn fills() -> impl Iterator<Item = Fill> {
    (0..16u8).flat_map(|bits| {
        let bit = move |at: u8| bits >> at & 1 == 1;
        (1..=VALUES).map(move |value| Fill { names_cluster: bit(0), own: bit(1), boolean: bit(2), revisions: bit(3), value })
    })
}

struct Filler<'a> {
    set: &'a FileDescriptorSet,
    victim: &'a Victim,
    own: &'a str,
    fill: Fill,
}

impl Filler<'_> {
    fn message(&self, name: &str, depth: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        let Some(message) = find(self.set, name) else { return bytes };
        if name.ends_with(".v1.Revision") {
            return self.victim.epoch.encode_to_vec();
        }
        let mut choices = BTreeSet::new();
        for field in &message.field {
            // Only the first field of a oneof is set.
            let alternative = field.oneof_index.filter(|_| !field.proto3_optional()).is_some_and(|index| !choices.insert(index));
            let is_map =
                find(self.set, field.type_name()).is_some_and(|kind| kind.options.as_ref().is_some_and(|options| options.map_entry()));
            if alternative || is_map {
                continue;
            }
            let tag = field.number() as u32;
            let mut delimited = |value: &[u8]| {
                encode_key(tag, WireType::LengthDelimited, &mut bytes);
                encode_varint(value.len() as u64, &mut bytes);
                bytes.extend_from_slice(value);
            };
            match field.r#type() {
                Type::String => match self.text(name, field.name(), depth) {
                    Some(text) => delimited(text.as_bytes()),
                    None => continue,
                },
                // Use the length of a digest, because other lengths are refused.
                Type::Bytes => delimited(&[b'x'; 32]),
                Type::Message => {
                    let is_revision = field.type_name().ends_with(".v1.Revision") && field.name() != "epoch";
                    if depth < DEPTH && (self.fill.revisions || !is_revision) {
                        delimited(&self.message(field.type_name(), depth + 1));
                    }
                }
                Type::Bool | Type::Enum | Type::Uint32 | Type::Uint64 | Type::Int32 | Type::Int64 | Type::Sint32 | Type::Sint64 => {
                    let number = match field.r#type() {
                        Type::Bool => u64::from(self.fill.boolean),
                        Type::Enum if self.fill.value <= values(self.set, field.type_name()) => self.fill.value,
                        _ => 1,
                    };
                    if field.label() == Label::Repeated {
                        delimited(&[number as u8]);
                    } else {
                        encode_key(tag, WireType::Varint, &mut bytes);
                        encode_varint(number, &mut bytes);
                    }
                }
                other => panic!("add a value for fields of type {other:?} here"),
            }
        }
        bytes
    }

    /// The value of a text field; `None` leaves the field empty.
    fn text(&self, message: &str, field: &str, depth: usize) -> Option<String> {
        let (victim, own) = (self.victim, self.fill.own);
        Some(match field {
            "request_id" => new_id(),
            "name" if self.fill.names_cluster => victim.cluster.clone(),
            "name" => victim.name.clone(),
            "cluster" if own => self.own.to_owned(),
            "cluster" => victim.cluster.clone(),
            "uid" if message.contains("Volume") => VOLUME.to_owned(),
            "uid" if depth > 0 => victim.uid.clone(),
            "uid" if own => format!("uid-{}", self.own),
            "uid" => format!("uid-{}", victim.cluster),
            "owner" | "principal" => "acme".to_owned(),
            "class" => "shop".to_owned(),
            "repository" => format!("{}.{}", victim.name, "0".repeat(64)),
            "version" => "1.0.0".to_owned(),
            "values_json" | "template_json" | "values_schema_json" => "{}".to_owned(),
            // With the digest of another class, the observation would be ignored.
            "class_digest" => return None,
            "filter" if own => return None,
            "filter" => format!("cluster = {}", victim.cluster),
            "page_token" => return None,
            _ => "x".to_owned(),
        })
    }
}

fn find<'a>(set: &'a FileDescriptorSet, name: &str) -> Option<&'a DescriptorProto> {
    let path = name.strip_prefix('.').unwrap_or(name);
    let file = set.file.iter().find(|file| {
        path.strip_prefix(file.package()).is_some_and(|rest| {
            let first = rest.trim_start_matches('.').split('.').next();
            file.message_type.iter().any(|message| first == Some(message.name()))
        })
    })?;
    let mut parts = path.strip_prefix(file.package())?.trim_start_matches('.').split('.');
    let first = parts.next()?;
    let mut found = file.message_type.iter().find(|message| message.name() == first)?;
    for part in parts {
        found = found.nested_type.iter().find(|message| message.name() == part)?;
    }
    Some(found)
}

/// The number of values of an enum, without the value `UNSPECIFIED`.
fn values(set: &FileDescriptorSet, name: &str) -> u64 {
    let (parent, own) = name.rsplit_once('.').unwrap_or_default();
    let nested = find(set, parent).into_iter().flat_map(|message| &message.enum_type);
    let package = parent.trim_start_matches('.');
    let top = set.file.iter().filter(|file| file.package() == package).flat_map(|file| &file.enum_type);
    let found = nested.chain(top).find(|kind| kind.name() == own).unwrap_or_else(|| panic!("there is no descriptor for {name}"));
    found.value.len() as u64 - 1
}

/// The answer of a call, up to the first part that takes longer than `read_for`.
async fn call(channel: &RetryingChannel, rpc: &str, message: Vec<u8>, read_for: Duration) -> Result<Vec<u8>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let path = format!("/{rpc}").parse().unwrap();
    let messages = futures::stream::once(async { Bytes::from(message) });
    let answer = tokio::time::timeout(read_for * 20, grpc.streaming(Request::new(messages), path, Raw)).await;
    let Ok(answer) = answer else { return Ok(Vec::new()) };
    let mut stream = answer?.into_inner();
    let mut answers = Vec::new();
    while let Ok(part) = tokio::time::timeout(read_for, stream.message()).await {
        match part? {
            Some(part) => answers.extend_from_slice(&part),
            None => break,
        }
    }
    Ok(answers)
}

/// A fleet with two victims: a placed tenant and a pending tenant.
struct Trial {
    world: World,
    victims: [Victim; 2],
    before: Vec<v1::Tenant>,
    /// The malicious agent's cluster.
    own: String,
    agent: RetryingChannel,
    /// A connection as the agent of the placed victim's cluster.
    home: RetryingChannel,
}

impl Trial {
    async fn begin() -> Self {
        let mut world = World::with_clusters(1, 2).await;
        // Some calls need the newest feature level, which the group reaches soon after its start.
        let admin = &world.admin;
        until("the group has the newest feature level", || async {
            let status = admin.clone().get_status(v1::GetStatusRequest::default()).await.ok()?.into_inner();
            (status.feature_level == u32::from(SUPPORTED_LEVEL.0)).then_some(())
        })
        .await;
        let secret = |label: &str| v1::TenantSpec { hostnames: vec![format!("{label}.{SECRET}.example")], ..spec("acme") };
        let request = v1::PlaceTenantRequest { spec: Some(secret("placed")), ..place("placed", "acme") };
        world.placement.place_tenant(request).await.unwrap();
        let nowhere = v1::Constraints { regions: vec!["mars".into()], ..Default::default() };
        let waits = v1::TenantSpec { constraints: Some(nowhere), ..secret("waiting") };
        world.placement.place_tenant(v1::PlaceTenantRequest { spec: Some(waits), ..place("waiting", "acme") }).await.unwrap();
        let before = vec![world.get("placed").await, world.get("waiting").await];
        assert_eq!(before[1].status.as_ref().unwrap().phase(), v1::Phase::Pending);
        let binding = before[0].status.clone().unwrap().binding.unwrap();
        let victim = |tenant: &v1::Tenant| Victim {
            name: tenant.name.clone(),
            uid: tenant.uid.clone(),
            cluster: binding.cluster.clone(),
            epoch: binding.epoch.unwrap(),
        };
        let victims = [victim(&before[0]), victim(&before[1])];
        let own = if binding.cluster == "c0" { "c1" } else { "c0" }.to_owned();
        let agent = world.connect("agent", &own, &[]).await;
        let home = world.connect("agent", &binding.cluster, &[]).await;
        Self { world, victims, before, own, agent, home }
    }

    /// Calls an RPC with all generated messages as the malicious agent. If `ask_at_home` is true, also calls the RPC as the agent of the victim's
    /// cluster, and returns whether this agent got the secret.
    async fn try_rpc(&mut self, set: &FileDescriptorSet, rpc: &str, input: &str, ask_at_home: bool, read_for: Duration) -> bool {
        let (_, roles) =
            TABLE.iter().find(|(known, _)| *known == rpc).unwrap_or_else(|| panic!("{rpc} is not in the table of authorisation"));
        let may_call = roles.contains(&Role::Agent);
        let (mut messages, mut well_formed, mut found_at_home) = (BTreeSet::new(), false, false);
        for (victim, fill) in self.victims.iter().flat_map(|victim| fills().map(move |fill| (victim, fill))) {
            let message = Filler { set, victim, own: &self.own, fill }.message(input, 0);
            if !messages.insert(message.clone()) {
                continue;
            }
            // A refusal always arrives, so only a permitted call needs a short time limit.
            match call(&self.agent, rpc, message.clone(), if may_call { read_for } else { TIMEOUT }).await {
                Err(status) if !may_call => assert_eq!(reason(&status).1, "ROLE_NOT_ALLOWED", "{rpc}: {status:?}"),
                Ok(_) if !may_call => panic!("an agent may call {rpc}"),
                Ok(answers) => {
                    assert!(!has(&answers, SECRET), "{rpc} reveals a tenant of another cluster to an agent, with {fill:?}");
                    well_formed = true;
                }
                Err(status) => {
                    assert!(!format!("{status:?}").contains(SECRET), "{rpc}: {status:?}");
                    well_formed |= status.code() != Code::InvalidArgument;
                }
            }
            if may_call && ask_at_home && !found_at_home {
                found_at_home = call(&self.home, rpc, message, read_for).await.is_ok_and(|answers| has(&answers, SECRET));
            }
        }
        // An invalid message is refused for every caller, so the refusal proves nothing. `Renew` fails before its message is checked, because the
        // group has no issuer.
        assert!(well_formed || !may_call, "all messages for {rpc} are invalid: add suitable values for its fields above");
        for before in &self.before {
            assert_eq!(self.world.get(&before.name).await, *before, "{rpc} changed another cluster's tenant");
        }
        found_at_home
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_gives_an_agent_access_to_tenants_of_other_clusters() {
    let mut trial = Trial::begin().await;
    let set = FileDescriptorSet::decode(v1::DESCRIPTORS).unwrap();
    let services: Vec<_> = set.file.iter().flat_map(|file| file.service.iter().map(|service| (file.package(), service))).collect();
    let (mut tried, mut found_at_home, mut read_for) = (0, false, READ_FOR);
    // The test is valid only if some call returns the secret to an authorised caller: the agent of the victim's own cluster.
    while !found_at_home {
        assert!(read_for < TIMEOUT, "the agent of the victim's cluster got no answer with the secret");
        tried = 0;
        for (package, service) in &services {
            for method in &service.method {
                let rpc = format!("{package}.{}/{}", service.name(), method.name());
                found_at_home |= trial.try_rpc(&set, &rpc, method.input_type(), !found_at_home, read_for).await;
                tried += 1;
            }
        }
        read_for *= 10;
    }
    assert_eq!(tried, TABLE.iter().filter(|(rpc, _)| rpc.starts_with("roadstead.v1.")).count());
}

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
