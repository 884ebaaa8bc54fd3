//! Says what a fleet lacks for the tenants that return from a store, before any of them is created.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_api::v1;
use roadstead_class::Class;
use roadstead_client::{Client, send};
use roadstead_wire::class::class_unchecked;

use crate::failure::Failure;
use crate::output::print_note;

/// Prints what is missing, and for a dry run what the real run would warn of. Returns the obstacles by tenant.
pub(super) async fn forecast(
    client: &Client,
    all: &v1::TryRecoveryRequest,
    dry_run: bool,
) -> Result<BTreeMap<String, v1::RecoveryObstacle>, Failure> {
    let (pools, classes) = (client.pools(false).await?, client.classes(false).await?);
    let named = all.tenants.iter().filter_map(|it| Some(&it.spec.as_ref()?.constraints.as_ref()?.pool));
    for pool in BTreeSet::from_iter(named.filter(|pool| !pool.is_empty() && pools.iter().all(|it| it.name != **pool))) {
        print_note!("warning: tenants need pool/{pool}, which this fleet lacks: apply it, and add its clusters");
    }
    let declared = Vec::from_iter(client.stores(false).await?.iter().chain(&all.stores).map(|store| store.name.clone()));
    let named = all.classes.iter().filter_map(|class| Some(&class.backup.as_ref()?.store));
    for store in BTreeSet::from_iter(named.filter(|store| !declared.contains(store))) {
        print_note!("warning: classes need store/{store}, which this fleet lacks: apply it, with an empty folder if it is lost");
    }
    for class in &all.classes {
        let v1::Class { name, version, .. } = class;
        if classes.iter().all(|it| (&it.name, &it.version) != (name, version)) {
            print_note!("note: this fleet lacks class/{name}@{version}, which comes from the backups");
        }
        let parsed = class_unchecked(class).ok().and_then(|class| Class::parse(&class).ok());
        for original in BTreeSet::from_iter(parsed.iter().flat_map(Class::copied_originals)) {
            print_note!(
                "warning: class/{name}@{version} copies the secret {original}, which no backup has: give every cluster its original"
            );
        }
    }
    match send!(client, "try the recovery", backup, try_recovery, all) {
        Ok(answer) => {
            answer.warnings.iter().filter(|_| dry_run).for_each(|it| print_note!("warning: tenant/{}: {}", it.tenant, it.text));
            Ok(answer.obstacles.into_iter().map(|it| (it.tenant.clone(), it)).collect())
        }
        // An older service lacks the call, and a request with very many tenants is too large.
        Err(error) => {
            print_note!("warning: it is unknown whether all tenants get a place: {error}");
            Ok(BTreeMap::new())
        }
    }
}
