//! Finds what would change in a tenant's folder, for `roadstead diff`.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_api::v1::ObjectDiff;
use roadstead_api::v1::object_diff::Change;
use serde_json::json;

use super::{Tenant, routes};
use crate::diff::yaml;
use crate::interpreter::{DesiredTenant, Failed};
use crate::local::process::Program;

impl Tenant {
    /// Compares the tenant's record with the record that would exist if the rendered class was applied. Changes nothing.
    pub(in crate::local) fn diff(&self, desired: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        let rendered = desired.rendered.as_deref().map_err(|why| Failed::Refused(why.clone()))?;
        let process =
            |name: &str, Program { run, env, .. }: &Program| (format!("Process/{name}"), yaml(&json!({ "run": run, "env": env })));
        let started = self.record.workloads.iter().flatten();
        let mut before: BTreeMap<String, String> = started.map(|(name, started)| process(name, &started.program)).collect();
        let mut after: BTreeMap<String, String> =
            self.programs(&desired.intent, rendered).iter().map(|(name, wanted)| process(name, wanted)).collect();
        let volume = |bytes: u64| yaml(&json!({ "bytes": bytes }));
        before.extend(self.record.volumes.iter().map(|(name, recorded)| (format!("Volume/{name}"), volume(recorded.bytes))));
        for wanted in &desired.intent.volumes {
            // A volume never shrinks, and is kept if the class drops it.
            let bytes = self.record.volumes.get(wanted.name.as_str()).map_or(0, |recorded| recorded.bytes);
            after.insert(format!("Volume/{}", wanted.name), volume(bytes.max(wanted.size.0)));
        }
        for (name, text) in before.iter().filter(|(name, _)| name.starts_with("Volume/")) {
            after.entry(name.clone()).or_insert_with(|| text.clone());
        }
        let hosts = |names: &str| yaml(&json!({ "hostnames": names.split_whitespace().collect::<Vec<_>>() }));
        before
            .extend(self.record.routes.iter().filter(|names| !names.is_empty()).map(|names| ("Routes/hostnames".to_owned(), hosts(names))));
        after.extend((!desired.intent.hostnames.is_empty()).then(|| ("Routes/hostnames".to_owned(), hosts(&routes(&desired.intent)))));
        let all: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
        let diff = |object: &String| {
            let change = match (before.get(object), after.get(object)) {
                (None, _) => Change::Created,
                (Some(_), None) => Change::Deleted,
                (Some(before), Some(after)) if before != after => Change::Changed,
                (Some(_), Some(_)) => return None,
            };
            let text = |objects: &BTreeMap<String, String>| objects.get(object).cloned().unwrap_or_default();
            let (before, after) = (text(&before), text(&after));
            Some(ObjectDiff { object: object.clone(), change: change.into(), before, after, note: String::new() })
        };
        Ok(all.into_iter().filter_map(diff).collect())
    }
}
