//! `apply` and `diff`: commands that read documents and send them to the service.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use futures::{StreamExt, TryStreamExt};
use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::change::{Change, Difference};
use roadstead_documents::class::ClassSpec;
use roadstead_documents::document::{Kind, Spec};
use roadstead_documents::files::{BadInput, Known, Loaded, check_references};
use roadstead_documents::object::Object;
use roadstead_documents::tenant::ClassRef;
use roadstead_documents::tree;

use super::settling::until_settled_as_is;
use super::waiting::{WaitFlags, Waiting};
use crate::apply::compare::compare;
use crate::apply::volumes::ClassVolumes;
use crate::apply::{ApplyOptions, CONCURRENCY, apply_all, outdated};
use crate::connection::Connection;
use crate::failure::{Exit, Failure, LISTS_CLASSES, joined};
use crate::input::load;
use crate::output::{colour, diff, objects, out, print_note, yaml};
use crate::{input, lookup};

/// Flag for the documents of a command.
#[derive(Debug, Args)]
pub struct Input {
    /// File or folder with documents, or - for stdin; repeatable.
    #[arg(short, long = "file", required = true, value_name = "FILE")]
    pub(super) files: Vec<PathBuf>,
}

impl Input {
    /// Reads the documents, and makes all checks that need no server.
    ///
    /// # Errors
    /// All problems of the documents.
    pub fn load(&self) -> Result<Vec<Loaded>, Failure> {
        Ok(load(&self.files)?)
    }

    /// Reads and checks the documents, including their references to other objects. Changes nothing.
    ///
    /// # Errors
    /// The documents have problems, or a call fails.
    pub async fn load_checked(&self, connection: &Connection) -> Result<(Client, Vec<Loaded>), Failure> {
        let loaded = self.load()?;
        let client = connection.connect()?;
        let tenants_only = loaded.iter().all(|item| item.document.spec.kind() == Kind::Tenant);
        let known = if tenants_only { lookup::known_if_allowed(&client).await? } else { Some(lookup::known(&client).await?) };
        if let Some(known) = known {
            check_references(&loaded, &known).map_err(|bad| unknown(bad, &loaded, &known))?;
            crate::apply::hostnames::check(&client, &loaded, &known).await?;
            crate::apply::windows::warn_of_unknown_names(&client, &loaded, &known).await?;
            check_versions(&client, &loaded, &known).await?;
            check_changes(&client, &loaded, &known).await?;
            compare_new_versions(&loaded, &known);
        }
        loaded.iter().for_each(warn_of_doubtful_pool);
        loaded.iter().for_each(warn_of_missing_retention);
        Ok((client, loaded))
    }
}

/// Prints a warning for each cloud setting that is probably a mistake.
fn warn_of_doubtful_pool(item: &Loaded) {
    let Spec::Pool(pool) = &item.document.spec else { return };
    // A blank limit may come from a variable that was not set.
    let is_blank = |field: &&str| {
        let node = ["spec", "cloud"].into_iter().chain(field.split('.')).try_fold(&item.node, |node, key| node.get(key));
        node.is_some_and(|node| node.value == tree::Value::Null)
    };
    let blank = ["spendingLimit.hour", "spendingLimit.month"].into_iter().filter(is_blank);
    let blank = blank.map(|field| (field, "is blank, so the pool spends without this limit"));
    for (field, doubt) in blank.chain(pool.cloud.iter().flat_map(|cloud| cloud.doubts(input::allows_moves))) {
        print_note!("warning: {}", item.problem(&format!("spec.cloud.{field}"), doubt));
    }
}

/// Prints a warning if a class has volumes, and its document does not state how long they are kept.
fn warn_of_missing_retention(item: &Loaded) {
    let Spec::Class(class) = &item.document.spec else { return };
    let has_volumes = !class.volumes.is_empty() || class.operator_volumes.as_ref().is_some_and(|volumes| !volumes[0].is_null());
    if has_volumes && item.node.get("spec").is_some_and(|spec| spec.get("retain").is_none()) {
        let problem = "is missing, so deleting a tenant deletes its data at once, and `undelete` cannot bring it back: write a time such as \
                       `retain: 7d` in a new version, or `retain: 0s` to confirm";
        print_note!("warning: {}", item.problem("spec.retain", problem));
    }
}

/// The failure for wrong references. If a class version does not exist, hints list the existing versions of the class.
fn unknown(bad: BadInput, loaded: &[Loaded], known: &Known) -> Failure {
    let about_classes = bad.0.iter().any(|problem| problem.field == "spec.class");
    let failure = Failure::from(bad);
    if !about_classes {
        return failure;
    }
    let class = |item: &Loaded| match &item.document.spec {
        Spec::Tenant(tenant) => tenant.class.parse::<ClassRef>().ok(),
        Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Class(_) | Spec::Cluster(_) => None,
    };
    let missing: BTreeSet<String> =
        loaded.iter().filter_map(class).filter(|class| !known.classes.contains_key(class)).map(|class| class.name).collect();
    missing.iter().filter_map(|name| versions_of(name, known.classes.keys())).fold(failure, Failure::hint).hint(LISTS_CLASSES)
}

/// A hint with the existing versions of a class. `None` if the class has no versions.
pub(super) fn versions_of<'a>(name: &str, known: impl Iterator<Item = &'a ClassRef>) -> Option<String> {
    let versions: Vec<&str> = known.filter(|class| class.name == name).map(|class| class.version.as_str()).collect();
    if versions.is_empty() { None } else { Some(format!("existing versions of {name}: {}", versions.join(", "))) }
}

/// Refuses new class versions with problems. Prints a warning for versions that the service has already: they stay valid.
async fn check_versions(client: &Client, loaded: &[Loaded], known: &Known) -> Result<(), Failure> {
    let mut problems = Vec::new();
    for item in loaded {
        let Spec::Class(spec) = &item.document.spec else { continue };
        let class = ClassRef { name: item.document.name.clone(), version: spec.version.clone() };
        if !known.classes.contains_key(&class) {
            problems.extend(item.refusals.iter().cloned());
            let accepted = spec.parsed(&class.name).ok().flatten().filter(|_| item.refusals.is_empty());
            for note in accepted.iter().flat_map(roadstead_class::notes) {
                print_note!("note: {}", item.problem(&note.field, note.problem));
            }
            let warnings = accepted.map(|class| roadstead_class::warnings(&class)).unwrap_or_default();
            warnings.into_iter().for_each(|warning| print_note!("warning: {}", item.problem(&warning.field, warning.problem)));
        } else if !item.refusals.is_empty() {
            let stored = ClassSpec::from(&client.class(&class.name, &class.version, false).await?);
            if stored == ClassSpec::from(&spec.to_wire(&class.name)) {
                let note = format!("{class} exists already and stays valid; as a new version, it would be refused");
                item.refusals.iter().for_each(|problem| print_note!("warning: {problem} ({note})"));
            } else {
                problems.extend(item.refusals.iter().cloned());
            }
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(BadInput(problems).into()) }
}

/// Checks each new class version in the input: tenants of the class's latest version must be able to change to the new version.
async fn check_changes(client: &Client, loaded: &[Loaded], known: &Known) -> Result<(), Failure> {
    let is_new = |name: &str, version: &str| {
        let others = known.classes.keys().any(|class| class.name == name);
        others && !known.classes.contains_key(&ClassRef { name: name.to_owned(), version: version.to_owned() })
    };
    let mut listed = None;
    let mut problems = Vec::new();
    for item in loaded {
        let Spec::Class(spec) = &item.document.spec else { continue };
        let name = &item.document.name;
        if !is_new(name, &spec.version) {
            continue;
        }
        let classes = match &listed {
            Some(classes) => classes,
            None => listed.insert(client.classes(false).await?),
        };
        let created = |class: &&v1::Class| class.revision.as_ref().map(|revision| (revision.incarnation, revision.index));
        let Some(latest) = classes.iter().filter(|class| class.name == *name).max_by_key(created) else { continue };
        let before = ClassRef { name: name.clone(), version: latest.version.clone() };
        let latest = client.class(&before.name, &before.version, false).await?;
        // This version of `roadstead` may be unable to parse a class that another version has stored. The service checks the change anyway.
        if let (Ok(Some(old)), Ok(Some(new))) = (ClassSpec::from(&latest).parsed(name), spec.parsed(name)) {
            let found = roadstead_class::check_change(&old, &new).into_iter();
            problems.extend(found.map(|finding| item.problem(&finding.field, format!("{} (compared with {before})", finding.problem))));
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(BadInput(problems).into()) }
}

/// Warns if tenants could not change from one new version in the input to the next one. This is no error, because the order of files need not
/// be the order in which tenants get the versions.
fn compare_new_versions(loaded: &[Loaded], known: &Known) {
    let mut previous = BTreeMap::new();
    for item in loaded {
        let Spec::Class(spec) = &item.document.spec else { continue };
        let class = ClassRef { name: item.document.name.clone(), version: spec.version.clone() };
        let Some(new) = (!known.classes.contains_key(&class)).then(|| spec.parsed(&class.name).ok().flatten()).flatten() else { continue };
        if let Some((before, old)) = previous.get(&item.document.name) {
            for finding in roadstead_class::check_change(old, &new) {
                print_note!("warning: {}", item.problem(&finding.field, format!("{} (compared with {before})", finding.problem)));
            }
        }
        previous.insert(&item.document.name, (class, new));
    }
}

/// Arguments of `roadstead apply`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead apply -f examples/                 # all files of a folder
  roadstead apply -f acme.yaml --dry-run       # shows what would change
  roadstead apply -f acme.yaml --wait --timeout 2m
  generate-tenants | roadstead apply -f -

The complete input is checked before anything is written. Then each document is applied separately, in
this order: policy, pools, classes, clusters, tenants. A dry run tries all changes in this order on a copy
of the service's state. --wait returns when the tenants run without trouble, or are stopped if their
documents say so.")]
pub struct Apply {
    #[command(flatten)]
    input: Input,
    /// Ask the service what would change, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    /// Fail if there is no room for a tenant, instead of letting it wait.
    #[arg(long)]
    no_queue: bool,
    /// Stop tenants, if their documents say so, even if one of their volumes is being deleted. The data of this volume is lost.
    #[arg(long)]
    i_know: bool,
    /// Apply the versions in the documents of tenants even if a roll-out has replaced them.
    #[arg(long)]
    undo_rollout: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Apply {
    /// Applies the documents.
    ///
    /// # Errors
    /// A document is not valid, and nothing was changed. Or the service refuses some documents, and the other documents were applied.
    pub async fn run(self) -> Result<(), Failure> {
        let waiting = self.waiting.begin(&self.connection).filter(|_| !self.dry_run);
        let (client, loaded) = self.input.load_checked(&self.connection).await?;
        let mode = ApplyOptions {
            dry_run: self.dry_run,
            no_wait: self.no_queue,
            i_know: self.i_know,
            undo_rollout: self.undo_rollout,
            skip_capacity: false,
        };
        let (mut failures, mut accepted) = (Vec::new(), BTreeMap::new());
        apply_all(&client, &loaded, mode, |done| match done.result {
            Ok((difference, detail)) => {
                out(&result_line(&done.identity, difference.word(), &detail, mode.dry_run));
                accepted.insert(done.identity, difference);
            }
            Err(failure) => {
                out(&result_line(&done.identity, "failed", "", mode.dry_run));
                failures.push(failure);
            }
        })
        .await?;
        let count = failures.len();
        let refused = failures.into_iter().reduce(joined).map(|first| {
            let verb = if self.dry_run { "would not be" } else { "were not" };
            let note = format!("{}\n{count} of {} documents {verb} applied", first.message, loaded.len());
            // Exit with `Failed` if some documents were applied. The refused document's own exit code could wrongly imply that nothing was
            // changed.
            let partly = count < loaded.len() && !self.dry_run;
            let exit = if partly { Exit::Failed } else { first.exit };
            Failure { message: note, exit, ..first }
        });
        let unready = if let Some(waiting) = waiting { Self::wait_for(&client, &accepted, waiting).await.err() } else { None };
        refused.into_iter().chain(unready).reduce(joined).map_or(Ok(()), Err)
    }

    /// Waits for the tenants among the `accepted` documents.
    async fn wait_for(client: &Client, accepted: &BTreeMap<String, Difference>, waiting: Waiting) -> Result<(), Failure> {
        let name = |identity: &String| identity.strip_prefix("tenant/").map(str::to_owned);
        let all: Vec<String> = accepted.keys().filter_map(name).collect();
        let changed = accepted.keys().filter(|identity| accepted[*identity] == Difference::Configured).filter_map(name).collect();
        super::sleep::try_changes(client, &all, &changed, waiting).await?;
        until_settled_as_is(client, &all, &changed, waiting).await
    }
}

fn result_line(identity: &str, word: &str, detail: &str, dry_run: bool) -> String {
    let dry = if dry_run { " (dry run)" } else { "" };
    let detail = if detail.is_empty() { String::new() } else { format!(" {detail}") };
    format!("{identity} {word}{detail}{dry}\n")
}

/// Arguments of `roadstead diff`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead diff -f examples/                       # compares documents
  roadstead diff -f acme.yaml --in-cluster          # and its Kubernetes objects
  roadstead diff -f shop-3.3.yaml --in-cluster --tenant acme

With --in-cluster, the agents of the tenants' clusters try the change as a dry run of the API server.
A class is tried with one tenant: --tenant, or the first tenant that has the class.
Exit codes: 0 if nothing differs, 1 if something differs or a tenant of the input is deleted.")]
pub struct Diff {
    #[command(flatten)]
    input: Input,
    /// Show changes of Kubernetes objects in the tenants' clusters, too.
    #[arg(long)]
    in_cluster: bool,
    /// Tenant with which changed classes are tried.
    #[arg(long, requires = "in_cluster", value_name = "NAME")]
    tenant: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Diff {
    /// Prints what `apply` would change.
    ///
    /// # Errors
    /// A document is not valid, or a call fails. [`Exit::Failed`] if something differs or cannot be applied.
    pub async fn run(self) -> Result<(), Failure> {
        let (client, loaded) = self.input.load_checked(&self.connection).await?;
        let volumes = ClassVolumes::read(&client, &loaded).await?;
        let (mut differing, mut refused) = (0, Vec::new());
        for (item, compared) in loaded.iter().zip(compare_all(&client, &loaded).await?) {
            let (change, replaced) = match compared {
                Ok(found) => found,
                Err(failure) => {
                    refused.push(failure.at(&item.place()));
                    continue;
                }
            };
            let differs = change.difference() != Difference::Unchanged;
            if differs {
                let old = change.current.as_ref().map(spec_text).transpose()?.unwrap_or_default();
                out(&format!("{} would be {}\n", item.document.identity(), change.difference().word()));
                out(&diff::lines(&old, &spec_text(&change.desired)?, colour()));
                if let Some(warning) = volumes.warning(&change) {
                    print_note!("warning: {warning}");
                }
                if let Err(failure) = outdated::check(item, &change) {
                    refused.push(Failure { exit: Exit::Failed, ..failure.at(&item.place()) });
                }
                refused.extend(replaced.map(|failure| failure.at(&item.place())));
                if change.report.is_some() {
                    out("  its capacity would be reported again\n");
                }
            }
            let in_cluster = match &change.desired {
                Object::Tenant(tenant) if self.in_cluster && change.current.is_some() => {
                    let spec = tenant.spec.clone();
                    print_object_changes(&client, v1::DiffTenantRequest { name: tenant.name.clone(), spec, class: None }).await?
                }
                Object::Class(class) if self.in_cluster => match self.tenant_of(&client, &class.name).await? {
                    Some(name) => {
                        print_object_changes(&client, v1::DiffTenantRequest { name, spec: None, class: Some((**class).clone()) }).await?
                    }
                    None => false,
                },
                Object::Tenant(_)
                | Object::Class(_)
                | Object::Cluster(_)
                | Object::Pool(_)
                | Object::Window(_)
                | Object::Store(_)
                | Object::Policy(_) => false,
            };
            differing += usize::from(differs || in_cluster);
        }
        match differing {
            0 => {}
            1 => print_note!("one document differs"),
            _ => print_note!("{differing} documents differ"),
        }
        match refused.into_iter().reduce(joined) {
            Some(refused) => Err(refused),
            None if differing == 0 => Ok(()),
            None => Err(Failure::new(Exit::Failed, "")),
        }
    }

    /// The tenant with which a changed class is tried: the tenant of `--tenant`, or the first tenant of the class that is in a cluster.
    async fn tenant_of(&self, client: &Client, class: &str) -> Result<Option<String>, Failure> {
        if self.tenant.is_some() {
            return Ok(self.tenant.clone());
        }
        let tenants = client.tenants(&format!("class = \"{class}\""), false, MAX_SEARCHED).await?;
        let placed = |tenant: &v1::Tenant| tenant.status.as_ref().is_some_and(|status| status.binding.is_some());
        let found = tenants.into_iter().find(placed).map(|tenant| tenant.name);
        if found.is_none() {
            out(&format!("class/{class} cannot be tried: none of its tenants is in a cluster\n"));
        }
        Ok(found)
    }
}

/// A change, with the failure that `apply` would report if a roll-out has replaced the document's version.
type Compared = (Change, Option<Failure>);

/// Compares all documents concurrently. This ends before anything is printed, because calls would time out while a pager blocks the output.
async fn compare_all(client: &Client, loaded: &[Loaded]) -> Result<Vec<Result<Compared, Failure>>, Failure> {
    let compared = loaded.iter().map(|item| async move {
        let change = match compare(client, &item.document).await {
            Ok(change) => change,
            Err(failure) if failure.exit == Exit::Failed => return Ok(Err(failure)),
            Err(failure) => return Err(failure),
        };
        let replaced = outdated::replaced_version(client, &change).await?;
        Ok(Ok((change, replaced)))
    });
    futures::stream::iter(compared).buffered(CONCURRENCY).try_collect().await
}

/// Maximum number of a class's tenants that are read in the search for a placed tenant.
const MAX_SEARCHED: usize = 100;

/// Prints how a tenant's Kubernetes objects would change. Returns false if no object would change.
async fn print_object_changes(client: &Client, request: v1::DiffTenantRequest) -> Result<bool, Failure> {
    let what = format!("diff tenant/{} in its cluster", request.name);
    let name = request.name.clone();
    let answer = send!(client, &what, placement, diff_tenant, request)?;
    let change = |object: &v1::ObjectDiff| match object.change() {
        v1::object_diff::Change::Created => "created",
        v1::object_diff::Change::Changed => "changed",
        v1::object_diff::Change::Deleted => "deleted",
        v1::object_diff::Change::Refused => "refused",
        v1::object_diff::Change::Unspecified => "changed (a kind of change that this version does not know)",
    };
    for object in &answer.objects {
        let note = if object.note.is_empty() { String::new() } else { format!(": {}", object.note) };
        out(&format!("tenant/{name} in {}: {} would be {}{note}\n", answer.cluster, object.object, change(object)));
        if object.change() != v1::object_diff::Change::Refused {
            out(&diff::lines(&object.before, &object.after, colour()));
        }
    }
    for note in &answer.notes {
        out(&format!("tenant/{name} in {}: note: {note}\n", answer.cluster));
    }
    if answer.left_out > 0 {
        out(&format!("{} more objects would change\n", answer.left_out));
    }
    if answer.objects.is_empty() {
        out(&format!("tenant/{name} in {}: no object would change\n", answer.cluster));
    }
    Ok(!answer.objects.is_empty())
}

/// An object as YAML, without the fields that the server sets.
fn spec_text(object: &Object) -> Result<String, Failure> {
    let text = yaml(&[objects::document(object, false)])?;
    let is_set_by_server = |line: &str| ["  revision:", "  uid:", "  created:"].iter().any(|field| line.starts_with(field));
    Ok(text.lines().filter(|line| !is_set_by_server(line)).map(|line| format!("{line}\n")).collect())
}
