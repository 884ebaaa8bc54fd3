//! Warnings of `--wait`: problems that do not keep a tenant from reaching its desired state. They go to standard error, and do not change
//! the exit code.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_api::v1;
use roadstead_client::Client;

use crate::failure::Exit;
use crate::output::{print_note, status};

/// Kinds of events that precede a stop. Failures before the newest of these events belong to an earlier stop.
const BEFORE_STOP: [&str; 3] = ["running", "updated", "released"];

/// Prints each warning once.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    /// The revision at which each tenant's history was read. A new event changes the tenant's revision.
    read_at: BTreeMap<String, Option<v1::Revision>>,
    printed: BTreeSet<String>,
}

impl Warnings {
    /// Prints the new warnings about a tenant. Call this after every read, because the history of a purged tenant disappears with the tenant.
    pub(super) async fn print_new(&mut self, client: &Client, tenant: &v1::Tenant) {
        let name = &tenant.name;
        let trouble = tenant.status.as_ref().and_then(|status| status.trouble.as_ref());
        if let Some(trouble) = trouble.filter(|trouble| trouble.kind() == v1::trouble::Kind::Warning) {
            self.print(format!("tenant/{name}: {}", trouble.why));
        }
        let is_hibernated =
            tenant.spec.as_ref().is_some_and(|spec| matches!(spec.desired(), v1::Desired::Hibernated | v1::Desired::Archived));
        let should_stop = is_hibernated || status::deletion(tenant).is_some();
        if !should_stop || self.read_at.insert(name.clone(), tenant.revision) == Some(tenant.revision) {
            return;
        }
        match super::events::read(client, name).await {
            Ok(history) => {
                let of_this_stop = history.events.iter().rev().take_while(|event| !BEFORE_STOP.contains(&event.kind.as_str()));
                for event in of_this_stop.filter(|event| event.kind == "quiesce-failed") {
                    self.print(format!("tenant/{name} does not stop as its class defines: {}", event.message));
                }
            }
            Err(failure) if failure.exit == Exit::NotFound => {}
            Err(failure) => self.print(format!("cannot check whether tenant/{name} stops as its class defines: {}", failure.message)),
        }
    }

    fn print(&mut self, warning: String) {
        if !self.printed.contains(&warning) {
            print_note!("warning: {warning}");
            self.printed.insert(warning);
        }
    }
}
