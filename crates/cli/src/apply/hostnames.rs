//! Finds tenants whose hostnames get no route, because their class exposes no Service.

use std::collections::BTreeMap;

use roadstead_class::Class;
use roadstead_client::Client;
use roadstead_documents::class::ClassSpec;
use roadstead_documents::document::Spec;
use roadstead_documents::files::{BadInput, Known, Loaded, Problem};
use roadstead_documents::tenant::ClassRef;

use crate::failure::Failure;
use crate::output::print_note;

/// Returns a problem if requests cannot reach tenants of `class`. `tenant` must be a tenant with hostnames.
pub(crate) fn unreachable(tenant: &Loaded, class: &Class) -> Option<Problem> {
    let Class { name, version, .. } = class;
    let message = format!("get no route, because class {name}@{version} exposes no Service: use a version with spec.network.expose");
    roadstead_class::is_unreachable(class).then(|| tenant.problem("spec.hostnames", message))
}

/// Refuses tenants with unreachable hostnames if their class version is new. If the service already has the version, only prints a warning. Reports
/// only the first tenant of each version.
pub(crate) async fn check(client: &Client, loaded: &[Loaded], known: &Known) -> Result<(), Failure> {
    let (mut tenants, mut classes) = (BTreeMap::new(), BTreeMap::new());
    for item in loaded {
        match &item.document.spec {
            Spec::Tenant(tenant) if !tenant.hostnames.is_empty() => {
                if let Ok(class) = tenant.class.parse::<ClassRef>() {
                    tenants.entry(class).or_insert(item);
                }
            }
            Spec::Class(spec) => {
                classes.insert(ClassRef { name: item.document.name.clone(), version: spec.version.clone() }, spec);
            }
            Spec::Tenant(_) | Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Cluster(_) => {}
        }
    }
    let mut problems = Vec::new();
    for (class, tenant) in tenants {
        let parsed = match classes.get(&class) {
            Some(spec) => spec.parsed(&class.name),
            None => ClassSpec::from(&client.class(&class.name, &class.version, false).await?).parsed(&class.name),
        };
        let Some(problem) = parsed.ok().flatten().and_then(|parsed| unreachable(tenant, &parsed)) else { continue };
        if known.classes.contains_key(&class) {
            print_note!("warning: {problem}");
        } else {
            problems.push(problem);
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(BadInput(problems).into()) }
}
