//! Warns of names in maintenance windows that no object has. A window may be declared before its objects, so this is no error. But after a
//! typing error, the intended object may move at any time.

use std::collections::BTreeSet;

use roadstead_class::closest_name;
use roadstead_client::Client;
use roadstead_documents::document::Spec;
use roadstead_documents::files::{Known, Loaded, declared};

use crate::failure::{Exit, Failure};
use crate::output::print_note;

/// The maximum number of tenants of one window that are looked up. Each takes a call.
const MAX_LOOKED_UP: usize = 100;

/// Prints a warning for each cluster, class and tenant that a window names, and that is neither in the input nor on the server.
///
/// # Errors
/// A call fails.
pub async fn warn_of_unknown_names(client: &Client, loaded: &[Loaded], known: &Known) -> Result<(), Failure> {
    let here = declared(loaded);
    let clusters: BTreeSet<&str> = known.clusters.iter().chain(&here.clusters).map(String::as_str).collect();
    let classes: BTreeSet<&str> = known.classes.keys().chain(here.classes.keys()).map(|class| class.name.as_str()).collect();
    let tenants = loaded.iter().filter(|item| matches!(item.document.spec, Spec::Tenant(_)));
    let tenants: BTreeSet<&str> = tenants.map(|item| item.document.name.as_str()).collect();
    for item in loaded {
        let Spec::Window(window) = &item.document.spec else { continue };
        for (field, names, existing) in [("spec.clusters", &window.clusters, &clusters), ("spec.classes", &window.classes, &classes)] {
            names.iter().filter(|name| !existing.contains(name.0.as_str())).for_each(|name| warn(item, field, &name.0, existing));
        }
        for name in window.tenants.iter().filter(|name| !tenants.contains(name.0.as_str())).take(MAX_LOOKED_UP) {
            match client.tenant(&name.0, false).await.map_err(Failure::from) {
                Ok(_) => {}
                Err(failure) if failure.exit == Exit::NotFound => warn(item, "spec.tenants", &name.0, &tenants),
                Err(failure) => return Err(failure),
            }
        }
    }
    Ok(())
}

fn warn(item: &Loaded, field: &str, name: &str, existing: &BTreeSet<&str>) {
    let hint = closest_name(name, existing.iter().copied()).map(|meant| format!("; did you mean `{meant}`?")).unwrap_or_default();
    print_note!(
        "warning: {}",
        item.problem(field, format!("`{name}` does not exist: it is neither in this input nor on the server{hint}"))
    );
}
