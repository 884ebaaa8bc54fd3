//! Prevents an agent with an old intent from changing the cluster. All agents of a cluster share one ConfigMap, which stores the newest
//! generation that any of them has acted on.
//!
//! Two agents may be active at the same time, for example if one has lost its lease and has not noticed yet. With the same intent, both
//! agents carry out the same actions. With an older intent, an agent could stop, start or delete a tenant although the newer intent says
//! otherwise. The epoch in the namespace's label does not prevent such actions, because both intents may have the same epoch. Therefore:
//!
//! - An agent stores the generation of an intent before it acts on the intent. The write requires the ConfigMap's resource version that was
//!   read, so the stored generation never decreases.
//! - Before an agent stops, deletes or starts anything, or removes routes, it reads the stored generation again. If the stored generation
//!   is newer than the generation of the agent's intent, the agent does nothing. This costs one GET for each tenant that is started or
//!   stopped. Other actions are checked against the newest generation that the agent has read.
//!
//! The ConfigMap also stores the recent removals with their start times, because the limit of removals without an operator's approval
//! applies to the whole cluster. A removal is stored before it begins. If another agent has stored removals in the meantime, this agent
//! reads them first.
//!
//! Another agent can still store a newer generation between the check and the following write. A deletion is safe, because it requires the
//! version of the namespace that was read, and each claim by an agent changes that version. A wrong stop or start is corrected by the agent
//! with the newer intent, like any drift.

use std::sync::{Mutex, PoisonError};

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client};
use roadstead_core::model::{Revision, TenantId, Timestamp};
use roadstead_core::reconcile::{Action, Part};
use serde_json::json;

use super::errors;
use super::object::labels::{parse_epoch, parse_tenant};
use super::requests::{call, call_opt};
use crate::interpreter::{Failed, RecentRemovals};

/// The ConfigMap in the agents' own namespace, and its key for the generation.
const STATE: (&str, &str) = ("roadstead-agent", "generation");
/// The ConfigMap's key for removals. Each line contains a tenant's id and the start time of the removal: `0000000000000007
/// 2026-03-01T12:00:00Z`.
const REMOVALS: &str = "removals";
/// The name of the ConfigMap in error messages.
const WHAT: &str = "the agent's state";

/// The agents' shared ConfigMap, and what this agent knows about its contents.
pub(crate) struct Fence {
    api: Api<ConfigMap>,
    namespace: String,
    known: Mutex<Known>,
}

#[derive(Clone, Default)]
struct Known {
    /// The generation that this agent read when it started, or has received since. The agent ignores intents with an older generation.
    mine: Revision,
    /// The newest generation in the ConfigMap, as far as this agent knows.
    newest: Revision,
    /// The recent removals that this agent has read, or stored since.
    removals: RecentRemovals,
}

/// The contents of the ConfigMap.
struct Stored {
    generation: Revision,
    removals: RecentRemovals,
    version: Option<String>,
}

/// Whether an action may stop or start pods, or remove routes or volumes.
fn affects_pods(action: &Action) -> bool {
    match action {
        Action::Stop | Action::Unroute | Action::DeleteVolumes | Action::Delete | Action::Put(Part::Workloads) => true,
        // A pod that waits for a disk starts as soon as its claim is bound.
        Action::SettleDisks => true,
        // A command writes the tenant's data.
        Action::Personalise => true,
        // Routes are created after the workloads, and are useless without them.
        Action::Claim | Action::Put(Part::Bounds | Part::Secrets | Part::Routes) | Action::MakeVolume(_) | Action::GrowVolume(_) => false,
    }
}

impl Fence {
    /// `namespace` is the namespace in which the agents run.
    pub(crate) fn new(client: Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client, namespace), namespace: namespace.to_owned(), known: Mutex::default() }
    }

    /// Reads the stored generation. From then on, this agent ignores intents with an older generation.
    pub(crate) async fn start(&self) -> Result<Revision, Failed> {
        let stored = self.read().await?.map(|stored| stored.generation).unwrap_or_default();
        self.with_known(|known| known.mine = known.mine.max(stored));
        Ok(stored)
    }

    /// Stores the generation that this agent is about to act on.
    pub(crate) async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        let (name, key) = STATE;
        let data = json!({ key: generation.to_string() });
        // Workers may read the new generation before the write is answered, and must not mistake it for that of another agent.
        self.with_known(|known| known.mine = known.mine.max(generation));
        match self.read().await? {
            None => {
                let body = json!({ "metadata": { "name": name }, "data": data });
                let body: ConfigMap = serde_json::from_value(body).map_err(|error| Failed::Refused(error.to_string()))?;
                call(WHAT, self.api.create(&PostParams::default(), &body)).await?;
            }
            Some(Stored { generation: stored, .. }) if stored > generation => {
                return Err(Failed::Refused(format!(
                    "an agent of this cluster has already acted on generation {stored}, which is newer than the received generation {generation}"
                )));
            }
            Some(Stored { version, .. }) => {
                // The write fails if another agent has changed the ConfigMap in the meantime.
                let patch = json!({ "metadata": { "resourceVersion": version }, "data": data });
                call(WHAT, self.api.patch(name, &PatchParams::default(), &Patch::Merge(patch))).await?;
            }
        }
        self.with_known(|known| known.newest = known.newest.max(generation));
        Ok(())
    }

    pub(crate) async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        let stored = self.read().await?.map(|stored| stored.removals).unwrap_or_default();
        self.with_known(|known| known.removals.clone_from(&stored));
        Ok(stored)
    }

    /// Stores removals before they begin, and returns them. If another agent has stored removals in the meantime, stores nothing and
    /// returns the other agent's removals.
    pub(crate) async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        let (name, _) = STATE;
        // The ConfigMap exists, because a generation is stored before any removal.
        let stored = self.read().await?.ok_or_else(|| errors::retry(format!("ConfigMap/{name} in {} does not exist", self.namespace)))?;
        if self.with_known(|known| known.removals != stored.removals) {
            self.with_known(|known| known.removals.clone_from(&stored.removals));
            return Ok(stored.removals);
        }
        let patch = json!({ "metadata": { "resourceVersion": stored.version }, "data": { REMOVALS: write_removals(removals) } });
        call(WHAT, self.api.patch(name, &PatchParams::default(), &Patch::Merge(patch))).await?;
        self.with_known(|known| known.removals.clone_from(removals));
        Ok(removals.clone())
    }

    /// Checks whether an action may be carried out.
    ///
    /// # Errors
    /// Another agent has acted on a newer generation, or the ConfigMap cannot be read.
    pub(crate) async fn allows(&self, action: &Action) -> Result<(), Failed> {
        if affects_pods(action) {
            self.read().await?;
        }
        let (mine, newest) = self.with_known(|known| (known.mine, known.newest));
        if newest > mine {
            return Err(errors::retry(format!(
                "another agent of this cluster has acted on generation {newest}, but this agent has received only {mine}: it waits for the newer generation"
            )));
        }
        Ok(())
    }

    /// Reads the ConfigMap; `None` if it does not exist.
    async fn read(&self) -> Result<Option<Stored>, Failed> {
        let (name, key) = STATE;
        let Some(config_map) = call_opt(WHAT, self.api.get(name)).await? else { return Ok(None) };
        let text = |key: &str| config_map.data.as_ref().and_then(|data| data.get(key)).map(String::as_str);
        let Some(generation) = text(key).and_then(parse_epoch) else {
            return Err(Failed::Refused(format!(
                "ConfigMap/{name} in {} has no readable generation; restore its key `generation`",
                self.namespace
            )));
        };
        let Some(removals) = read_removals(text(REMOVALS).unwrap_or_default()) else {
            return Err(Failed::Refused(format!(
                "ConfigMap/{name} in {}: its key `{REMOVALS}` is not readable; repair it, or remove it if no removal began in the last ten minutes",
                self.namespace
            )));
        };
        self.with_known(|known| known.newest = known.newest.max(generation));
        Ok(Some(Stored { generation, removals, version: config_map.metadata.resource_version }))
    }

    fn with_known<T>(&self, change: impl FnOnce(&mut Known) -> T) -> T {
        change(&mut self.known.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Writes removals in the form of [`REMOVALS`].
fn write_removals(removals: &RecentRemovals) -> String {
    let line = |(id, begun): (&TenantId, &Timestamp)| {
        let time =
            i64::try_from(begun.0).ok().and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok()).unwrap_or(jiff::Timestamp::MAX);
        format!("{id} {time}\n")
    };
    removals.iter().map(line).collect()
}

fn read_removals(text: &str) -> Option<RecentRemovals> {
    let of = |line: &str| {
        let (id, time) = line.trim().split_once(' ')?;
        let time: jiff::Timestamp = time.trim().parse().ok()?;
        Some((parse_tenant(id)?, Timestamp(u64::try_from(time.as_millisecond()).unwrap_or_default())))
    };
    text.lines().map(of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removals_are_read_as_written_and_unreadable_removals_are_an_error() {
        let removals = RecentRemovals::from([(TenantId(7), Timestamp(1_800_000_000_123)), (TenantId(u64::MAX), Timestamp(0))]);
        let text = write_removals(&removals);
        assert_eq!(text, "0000000000000007 2027-01-15T08:00:00.123Z\nffffffffffffffff 1970-01-01T00:00:00Z\n");
        assert_eq!(read_removals(&text), Some(removals));
        assert_eq!(read_removals(""), Some(RecentRemovals::new()));
        for broken in ["0000000000000007", "7 2027-01-15T08:00:00Z", "0000000000000007 yesterday", "[]"] {
            assert_eq!(read_removals(broken), None, "{broken}");
        }
    }
}
