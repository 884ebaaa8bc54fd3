//! Applies documents: compares each document with the server's object, and sends the documents that differ. Used by `apply`, `diff`, `dev`
//! and `demo`.
//!
//! Unchanged documents are not sent, so applying the same documents again changes nothing.

mod options;
pub mod compare;
pub mod outdated;
pub mod volumes;
pub mod windows;
pub mod put;
pub(crate) mod hostnames;
mod together;

use futures::StreamExt;
use roadstead_client::Client;
use roadstead_documents::change::{Change, Difference};
use roadstead_documents::document::{Document, Kind, Spec};
use roadstead_documents::files::{Known, Loaded, declared};
use roadstead_documents::object::Object;

use self::compare::compare;
pub use self::options::ApplyOptions;
use self::volumes::ClassVolumes;
use crate::failure::{Exit, Failure};
use crate::lookup;
use crate::output::print_note;

/// How many documents of one kind are applied concurrently: enough to fill the leader's batches without overloading the leader.
pub(crate) const CONCURRENCY: usize = 128;

/// Maximum number of attempts to change a tenant. An attempt fails if the tenant has changed since it was read, for example because its
/// agent has reported.
pub(crate) const MAX_ATTEMPTS: usize = 3;

/// The result of a document that equals the server's object.
const UNCHANGED: (Difference, String) = (Difference::Unchanged, String::new());

/// The result of applying one document.
#[derive(Debug)]
pub struct Done {
    /// Kind and name, as in `tenant/acme`.
    pub identity: String,
    /// The difference, and a detail for the message, such as the tenant's cluster.
    pub result: Result<(Difference, String), Failure>,
}

/// Applies checked documents kind by kind, and passes each result to `report`. Within a kind, results have the order of the documents.
///
/// # Errors
/// The server's objects cannot be listed. Failures of single documents are passed to `report`.
pub async fn apply_all(client: &Client, loaded: &[Loaded], mode: ApplyOptions, mut report: impl FnMut(Done)) -> Result<(), Failure> {
    let volumes = ClassVolumes::read(client, loaded).await?;
    let of_kind = |kind: Kind| loaded.iter().filter(move |item| item.document.spec.kind() == kind);
    if mode.dry_run {
        let items: Vec<&Loaded> = Kind::ALL.into_iter().flat_map(of_kind).collect();
        let prepared = futures::stream::iter(items.iter().map(|item| prepare(client, item, mode, &volumes)));
        let prepared: Vec<_> = prepared.buffered(CONCURRENCY).collect().await;
        let changes = items.iter().zip(&prepared).filter_map(|(item, change)| Some((*item, change.as_ref().ok()?.as_ref()?)));
        let mut details = try_changes(client, loaded, &changes.collect::<Vec<_>>(), mode).await?.into_iter();
        for (item, change) in items.into_iter().zip(prepared) {
            let tried = |change: Change| Ok((change.difference(), details.next().expect("each change has a result")?));
            report(done(item, change.and_then(|change| change.map_or(Ok(UNCHANGED), tried))));
        }
        return Ok(());
    }
    for kind in Kind::ALL {
        // The order of a class's versions decides which one is the newest.
        let at_once = if kind == Kind::Class { 1 } else { CONCURRENCY };
        let mut running = futures::stream::iter(of_kind(kind).map(|item| apply_one(client, item, mode, &volumes))).buffered(at_once);
        while let Some(done) = running.next().await {
            report(done);
        }
    }
    Ok(())
}

async fn apply_one(client: &Client, item: &Loaded, mode: ApplyOptions, volumes: &ClassVolumes) -> Done {
    let result = async {
        let Some(mut change) = prepare(client, item, mode, volumes).await? else { return Ok(UNCHANGED) };
        let mut answer = put::put(client, &change, mode).await;
        for _ in 1..MAX_ATTEMPTS {
            if !answer.as_ref().is_err_and(|failure| failure.exit == Exit::Conflict) {
                break;
            }
            let again = compare(client, &item.document).await?;
            if !is_only_reported(change.current.as_ref(), again.current.as_ref()) {
                break;
            }
            change = again;
            answer = put::put(client, &change, mode).await;
        }
        Ok((change.difference(), answer?))
    };
    done(item, result.await)
}

/// Whether a tenant has got a new revision without a change of its spec, for example because its agent has reported it as running.
fn is_only_reported(before: Option<&Object>, after: Option<&Object>) -> bool {
    let (Some(Object::Tenant(before)), Some(Object::Tenant(after))) = (before, after) else { return false };
    before.revision != after.revision && (&before.uid, &before.spec) == (&after.uid, &after.spec)
}

/// Compares a document with the server's object, and makes the checks of the client. Returns `None` if nothing differs.
async fn prepare(client: &Client, item: &Loaded, mode: ApplyOptions, volumes: &ClassVolumes) -> Result<Option<Change>, Failure> {
    let mut change = compare(client, &item.document).await?;
    change.report.take_if(|_| mode.skip_capacity);
    if change.difference() == Difference::Unchanged {
        return Ok(None);
    }
    outdated::check(item, &change)?;
    // If the service chooses the version, its answer has the warning.
    let is_chosen = matches!(&change.desired, Object::Tenant(it) if it.spec.as_ref().is_some_and(|spec| spec.version.is_empty()));
    if let Some(warning) = volumes.warning(&change).filter(|_| mode.dry_run || !is_chosen) {
        print_note!("warning: {warning}");
    }
    Ok(Some(change))
}

fn done(item: &Loaded, result: Result<(Difference, String), Failure>) -> Done {
    let located = |failure: Failure| if failure.exit == Exit::Unavailable { failure } else { failure.at(&item.place()) };
    Done { identity: item.document.identity(), result: result.map_err(located) }
}

/// A dry run with one result for each change. If the service cannot try the changes together, tries each change alone and prints a note.
async fn try_changes(
    client: &Client,
    loaded: &[Loaded],
    changes: &[(&Loaded, &Change)],
    mode: ApplyOptions,
) -> Result<Vec<Result<String, Failure>>, Failure> {
    match together::try_all(client, &changes.iter().map(|(_, change)| *change).collect::<Vec<_>>(), mode).await {
        Ok(results) => return Ok(results),
        Err(failure) if failure.exit == Exit::Unavailable => return Err(failure),
        Err(failure) if changes.len() > 1 => print_note!("note: {}", together::unchecked(&failure)),
        Err(_) => {}
    }
    let missing = &lookup::known_if_allowed(client).await?.map_or_else(Known::default, |known| missing(loaded, &known));
    let alone = changes.iter().map(|(item, change)| async move {
        if refers_to(&item.document, missing) {
            return Ok("not checked by the server: it refers to objects that this input would create".to_owned());
        }
        put::put(client, change, mode).await
    });
    Ok(futures::stream::iter(alone).buffered(CONCURRENCY).collect().await)
}

/// Objects that the input would create. The server cannot check a single document that refers to them.
fn missing(loaded: &[Loaded], known: &Known) -> Known {
    let here = declared(loaded);
    let classes = here.classes.into_iter().filter(|(class, _)| !known.classes.contains_key(class)).collect();
    Known { pools: &here.pools - &known.pools, classes, clusters: &here.clusters - &known.clusters }
}

fn refers_to(document: &Document, missing: &Known) -> bool {
    match &document.spec {
        Spec::Cluster(cluster) => missing.pools.contains(&cluster.pool.0),
        Spec::Tenant(tenant) => match tenant.class.parse() {
            Ok(class) => missing.classes.contains_key(&class),
            Err(_) => missing.classes.keys().any(|class| class.name == tenant.class),
        },
        Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Class(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use roadstead_api::v1;

    use super::*;

    #[test]
    fn a_conflict_is_passed_only_if_no_caller_has_changed_the_tenant() {
        let tenant = |index, version: &str| {
            let spec = Some(v1::TenantSpec { version: version.to_owned(), ..Default::default() });
            Object::Tenant(Box::new(v1::Tenant { revision: Some(v1::Revision { incarnation: 0, index }), spec, ..Default::default() }))
        };
        let after = [tenant(2, "1"), tenant(2, "2"), tenant(1, "1")];
        assert_eq!(after.map(|after| is_only_reported(Some(&tenant(1, "1")), Some(&after))), [true, false, false]);
    }
}
