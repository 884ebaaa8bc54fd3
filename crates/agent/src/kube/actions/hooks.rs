//! Lets the actions on workloads follow [`crate::kube::observe::hooks`].

use roadstead_class::{Manifest, When, scales};
use serde_json::json;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::object::managed_fields::{MANAGER, STOP_MANAGER};
use crate::kube::observe::hooks::{OpenHook, open};

impl TenantWork<'_> {
    pub(super) fn open_hook(&self) -> Option<OpenHook<'_>> {
        self.read_namespace(|cluster, ns| open(cluster, ns, self.rendered().ok()?))
    }

    /// Whether the record lacks the present version, so that it is not known yet which hooks run.
    pub(super) fn are_hooks_undecided(&self) -> bool {
        let rendered = self.rendered().ok().filter(|rendered| !rendered.hooks.is_empty());
        self.read_namespace(|_, ns| Some(ns.recorded()?.lacks_version(&self.desired.intent.class_version(), rendered?))) == Some(true)
    }

    /// Whether the serving pods must stay, because a hook comes before their successors.
    pub(super) fn awaits_hook(&self) -> bool {
        self.are_hooks_undecided() || self.open_hook().is_some_and(|hook| hook.when == When::Before)
    }

    /// Starts a stopped object without any other change.
    pub(super) async fn resume(&self, Manifest { id, body }: &Manifest) -> Result<(), Failed> {
        if scales(&id.kind) {
            let replicas = body["spec"]["replicas"].as_u64().unwrap_or(1);
            self.writer.merge(id, &self.namespace, json!({"spec": {"replicas": replicas}}), MANAGER).await?;
        }
        self.writer
            .apply(
                id,
                &self.namespace,
                &json!({"apiVersion": id.api_version, "kind": id.kind, "metadata": {"name": id.name}}),
                STOP_MANAGER,
            )
            .await
            .map(drop)
    }
}
