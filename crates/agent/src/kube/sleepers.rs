//! The ConfigMap in the agent's namespace that keeps the intent of sleepers for the next agent. Secrets in it are encrypted, as in any intent.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::object::managed_fields::MANAGER;
use super::requests::{call, call_opt};
use crate::interpreter::Failed;

const NAME: &str = "roadstead-sleepers";
const KEY: &str = "intent.pb.zst";
const WHAT: &str = "the intent of sleepers";

pub(super) async fn store(api: &Api<ConfigMap>, intent: Vec<u8>) -> Result<(), Failed> {
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME}, "binaryData": {KEY: ByteString(intent)}});
    call(WHAT, api.patch_metadata(NAME, &PatchParams::apply(MANAGER).force(), &Patch::Apply(body))).await.map(drop)
}

pub(super) async fn load(api: &Api<ConfigMap>) -> Result<Option<Vec<u8>>, Failed> {
    Ok(call_opt(WHAT, api.get(NAME)).await?.and_then(|map| map.binary_data?.remove(KEY)).map(|bytes| bytes.0))
}
