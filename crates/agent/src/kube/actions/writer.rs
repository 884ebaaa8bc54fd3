//! Writes objects with server-side apply. The agent takes over fields only from its own field managers and, with `--on-drift repair`, from
//! users of `kubectl`. If any other manager owns a field, the write is refused.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, Preconditions};
use kube::{Api, Client};
use roadstead_class::ObjectId;
use roadstead_core::model::TenantId;
use serde_json::Value;
use tokio::task::JoinSet;

use super::stop_timers::StopTimers;
use crate::interpreter::Failed;
use crate::kube::drift::Drift;
use crate::kube::errors;
use crate::kube::object::LiveObject;
use crate::kube::object::managed_fields::{KUBECTL, MANAGER, STOP_MANAGER};
use crate::kube::object::secrets::SlimSecret;
use crate::kube::requests::{api, call, call_opt, in_time, patch_as};
use crate::kube::store::{KindId, Store};
use crate::notices::Notices;
use crate::personalised::Attempts;

/// What the actions of all tenants share.
pub(crate) struct Writer {
    pub(crate) client: Client,
    pub(crate) store: Arc<Store>,
    pub(crate) drift: Drift,
    pub(crate) stop_timers: StopTimers,
    pub(crate) commands: Mutex<HashMap<TenantId, Attempts<RunningCommand>>>,
    pub(crate) notices: Notices,
    /// Secrets of the template namespace by name, as last read. With this cache, one request is enough for all copies of a secret.
    pub(crate) templates: Mutex<HashMap<String, TemplateSecret>>,
    /// Namespace and name of the Secret with which nodes pull Roadstead's image.
    pub(crate) pull_secret: Option<(String, String)>,
}

/// How a command in a pod has ended.
pub(super) struct CommandEnd {
    pub(super) result: Result<(), Failed>,
    /// Whether the connection has ended without the command's status. The command may still run.
    pub(super) was_interrupted: bool,
}

impl From<Failed> for CommandEnd {
    fn from(failed: Failed) -> Self {
        Self { result: Err(failed), was_interrupted: false }
    }
}

/// A command that personalises a tenant.
pub(crate) struct RunningCommand {
    pub(super) task: JoinSet<CommandEnd>,
    /// Set before the task notifies the engine, so that the next observation shows the end.
    pub(super) has_ended: Arc<AtomicBool>,
}

/// A secret that tenants' secrets are copied from.
#[derive(Clone, Debug)]
pub(crate) struct TemplateSecret {
    /// The type of the secret, and hashes of `data`. If the watch reports another type or other hashes, the secret must be read again.
    pub(crate) slim: SlimSecret,
    pub(crate) data: Value,
    pub(crate) of_type: String,
}

impl Writer {
    /// See [`api`].
    pub(crate) fn api(&self, id: &ObjectId, namespace: &str) -> Result<(KindId, Api<DynamicObject>), Failed> {
        api(&self.client, &self.store, id, namespace)
    }

    /// Applies an object. Afterwards `manager` owns exactly the fields in `body`.
    pub(crate) async fn apply(&self, id: &ObjectId, namespace: &str, body: &Value, manager: &str) -> Result<DynamicObject, Failed> {
        self.apply_taking(id, namespace, body, manager, |other| self.may_take(other)).await
    }

    /// Like [`Self::apply`]. `may_take` decides from which other managers fields are taken.
    pub(crate) async fn apply_taking(
        &self,
        id: &ObjectId,
        namespace: &str,
        body: &Value,
        manager: &str,
        may_take: impl Fn(&str) -> bool,
    ) -> Result<DynamicObject, Failed> {
        let (kind, api) = self.api(id, namespace)?;
        let what = id.to_string();
        let mut params = PatchParams::apply(manager).validation_strict();
        params.force = manager == STOP_MANAGER;
        let patch = Patch::Apply(body);
        let mut answer = in_time(&what, api.patch(&id.name, &params, &patch)).await?;
        if let Err(kube::Error::Api(status)) = &answer
            && status.code == 409
        {
            let others = errors::conflicts(status);
            if others.is_empty() {
                return Err(errors::retry(format!("{what}: it changed meanwhile: {}", status.message)));
            }
            if !others.iter().all(|(manager, _)| may_take(manager)) {
                return Err(Failed::Refused(errors::owned_by_others(&what, &others)));
            }
            params.force = true;
            answer = in_time(&what, api.patch(&id.name, &params, &patch)).await?;
        }
        let object = answer.map_err(|error| errors::api_error(error, &what))?;
        self.store.put(kind, object.clone(), true);
        Ok(object)
    }

    /// Changes an existing object with a merge patch, and puts the result into the store.
    pub(crate) async fn merge(&self, id: &ObjectId, namespace: &str, patch: Value, manager: &str) -> Result<(), Failed> {
        let (kind, api) = self.api(id, namespace)?;
        let object = call(&id.to_string(), api.patch(&id.name, &patch_as(manager), &Patch::Merge(patch))).await?;
        self.store.put(kind, object, true);
        Ok(())
    }

    /// Whether the agent may take over fields from another field manager.
    pub(crate) fn may_take(&self, manager: &str) -> bool {
        manager.starts_with(MANAGER) || (manager.starts_with(KUBECTL) && self.drift == Drift::Repair)
    }

    /// Deletes an object if it still has the UID of `live`. Also succeeds if the object no longer exists.
    pub(crate) async fn delete(&self, id: &ObjectId, namespace: &str, live: &LiveObject) -> Result<(), Failed> {
        self.delete_with(id, namespace, live, DeleteParams::background()).await
    }

    pub(super) async fn delete_with(&self, id: &ObjectId, namespace: &str, live: &LiveObject, how: DeleteParams) -> Result<(), Failed> {
        let (_, api) = self.api(id, namespace)?;
        let same = Preconditions { uid: Some(live.uid.to_string()), resource_version: None };
        let params = DeleteParams { preconditions: Some(same), ..how };
        call_opt(&id.to_string(), api.delete(&id.name, &params)).await.map(drop)
    }
}
