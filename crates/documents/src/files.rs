//! Reads and checks the complete input (files, folders, stdin) before anything is sent.
//!
//! Every problem names file, line and field. If any document has a problem, no document is returned.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

use roadstead_class::{Finding, Schema};
use serde::Deserialize;

use crate::backup::StoreSpec;
use crate::class::ClassSpec;
use crate::cluster::ClusterSpec;
use crate::document::{API_VERSION, Document, Envelope, Kind, LIST_KIND, Metadata, POLICY_NAME, Spec};
use crate::findings::Findings;
use crate::policy::PolicySpec;
use crate::pool::PoolSpec;
use crate::quantity::Label;
use crate::read::{from_node, shortened};
use crate::template::CheckJoin;
use crate::tenant::{ClassRef, TenantSpec};
use crate::tree::{self, Node, Place, Value};
use crate::window::WindowSpec;

/// Size limit of a file.
pub const MAX_FILE_BYTES: u64 = 256 << 20;
/// Maximum number of problems that a message lists.
pub const MAX_PROBLEMS: usize = 50;

/// A problem of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// File, or `-` for stdin.
    pub file: String,
    /// Position in the file; `None` if the file could not be read.
    pub place: Option<Place>,
    /// Field, as in `spec.requests.cpu`; empty if the problem belongs to no field.
    pub field: String,
    /// What is wrong.
    pub message: String,
    /// Whether the field refers to a pool that does not exist.
    names_unknown_pool: bool,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some(place) = self.place {
            write!(f, ":{}:{}", place.line, place.column)?;
        }
        // Both may quote the document. With a line break, the rest would look like another message.
        let in_one_line = |text: &str| text.replace('\n', "\\u000a");
        if !self.field.is_empty() {
            write!(f, ": {}", in_one_line(&self.field))?;
        }
        write!(f, ": {}", in_one_line(&self.message))
    }
}

/// All problems of the input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct BadInput(pub Vec<Problem>);

impl fmt::Display for BadInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for problem in self.0.iter().take(MAX_PROBLEMS) {
            writeln!(f, "{problem}")?;
        }
        if let Some(more) = self.0.len().checked_sub(MAX_PROBLEMS + 1) {
            writeln!(f, "and {} more", more + 1)?;
        }
        let count = self.0.len();
        write!(f, "{count} problem{}; nothing was sent", if count == 1 { "" } else { "s" })
    }
}

impl BadInput {
    /// Whether a document refers to an unknown pool.
    #[must_use]
    pub fn names_unknown_pool(&self) -> bool {
        self.0.iter().any(|problem| problem.names_unknown_pool)
    }
}

/// A document with its origin.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub document: Document,
    /// Name of the file.
    pub file: String,
    /// The parsed YAML, for the positions of fields.
    pub node: Node,
    /// Problems that make the service refuse a new class version. They do not apply to a version that the service already has. Empty for
    /// other kinds of documents.
    pub refusals: Vec<Problem>,
}

impl Loaded {
    /// File and line of the document's name.
    #[must_use]
    pub fn place(&self) -> String {
        format!("{}:{}", self.file, self.node.place_of("metadata.name").line)
    }

    /// Creates a problem with a field of this document.
    #[must_use]
    pub fn problem(&self, field: &str, message: impl Into<String>) -> Problem {
        Problem {
            file: self.file.clone(),
            place: Some(self.node.place_of(field)),
            field: field.to_owned(),
            message: message.into(),
            names_unknown_pool: false,
        }
    }
}

/// Objects that documents may refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Known {
    pub pools: BTreeSet<String>,
    /// Class versions, each with the JSON Schema of its tenants' values. The schema is empty if the tenants have no values.
    pub classes: BTreeMap<ClassRef, String>,
    pub clusters: BTreeSet<String>,
}

/// Reads files and folders (`-` is stdin), and makes all checks that need no server. Returns the documents in the order in which they are
/// applied. Whether [`Loaded::refusals`] matter depends on the class versions that the service has.
///
/// # Errors
/// All problems of all files.
pub fn load(inputs: &[PathBuf], check_join: CheckJoin) -> Result<Vec<Loaded>, BadInput> {
    load_adapted(inputs, check_join, Some)
}

/// Changes the YAML of a document before it is checked. `None` skips the document.
pub type Adapt = fn(Node) -> Option<Node>;

/// The same as [`load`], for files whose YAML needs `adapt` to become documents.
///
/// # Errors
/// All problems of all files.
pub fn load_adapted(inputs: &[PathBuf], check_join: CheckJoin, adapt: Adapt) -> Result<Vec<Loaded>, BadInput> {
    let (mut loaded, mut problems) = (Vec::new(), Vec::new());
    for input in inputs {
        match sources(input) {
            Ok(sources) => {
                for source in sources {
                    read_source(&source, check_join, adapt, &mut loaded, &mut problems);
                }
            }
            Err(problem) => problems.push(problem),
        }
    }
    if loaded.is_empty() && problems.is_empty() {
        let file = inputs.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
        problems.push(Problem {
            file,
            place: None,
            field: String::new(),
            message: "has no document".to_owned(),
            names_unknown_pool: false,
        });
    }
    finish(loaded, problems)
}

/// The same as [`load`], for a text. Problems contain the name `file`, and relative paths start at `folder`.
///
/// # Errors
/// All problems.
pub fn load_text(file: &str, folder: &Path, bytes: &[u8], check_join: CheckJoin) -> Result<Vec<Loaded>, BadInput> {
    load_adapted_text(file, folder, bytes, check_join, Some)
}

/// The same as [`load_adapted`], for a text.
///
/// # Errors
/// All problems.
pub fn load_adapted_text(file: &str, folder: &Path, bytes: &[u8], check_join: CheckJoin, adapt: Adapt) -> Result<Vec<Loaded>, BadInput> {
    let (mut loaded, mut problems) = (Vec::new(), Vec::new());
    let source = Source { file: file.to_owned(), folder: folder.to_owned(), bytes: bytes.to_owned() };
    read_source(&source, check_join, adapt, &mut loaded, &mut problems);
    finish(loaded, problems)
}

fn finish(mut loaded: Vec<Loaded>, mut problems: Vec<Problem>) -> Result<Vec<Loaded>, BadInput> {
    find_duplicates(&loaded, &mut problems);
    if !problems.is_empty() {
        return Err(BadInput(problems));
    }
    loaded.sort_by_key(|item| item.document.spec.kind());
    Ok(loaded)
}

/// The content of a file or of stdin, with its origin.
struct Source {
    file: String,
    folder: PathBuf,
    bytes: Vec<u8>,
}

impl Source {
    fn problem(&self, place: Option<Place>, field: impl Into<String>, message: impl Into<String>) -> Problem {
        Problem { file: self.file.clone(), place, field: field.into(), message: message.into(), names_unknown_pool: false }
    }
}

fn sources(input: &Path) -> Result<Vec<Source>, Problem> {
    let problem = |path: &Path, message: String| Problem {
        file: path.display().to_string(),
        place: None,
        field: String::new(),
        message,
        names_unknown_pool: false,
    };
    if input == Path::new("-") {
        let mut bytes = Vec::new();
        let read = std::io::stdin().lock().take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes);
        read.map_err(|error| problem(input, format!("cannot read stdin: {error}")))?;
        return Ok(vec![Source { file: "-".to_owned(), folder: PathBuf::from("."), bytes }]);
    }
    let metadata = std::fs::metadata(input).map_err(|error| problem(input, format!("cannot be read: {error}")))?;
    let paths = if metadata.is_dir() { folder_files(input).map_err(|e| problem(input, e))? } else { vec![input.to_owned()] };
    paths
        .into_iter()
        .map(|path| {
            let size = std::fs::metadata(&path).map_or(0, |metadata| metadata.len());
            if size > MAX_FILE_BYTES {
                return Err(problem(&path, format!("has {size} bytes; at most {MAX_FILE_BYTES} are allowed")));
            }
            let bytes = std::fs::read(&path).map_err(|error| problem(&path, format!("cannot be read: {error}")))?;
            Ok(Source { file: path.display().to_string(), folder: folder_of(&path).to_owned(), bytes })
        })
        .collect()
}

/// The folder of a file; `.` for a bare file name.
fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The YAML and JSON files in a folder, sorted by name. Files in its subfolders are manifests, not documents.
fn folder_files(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let listing = std::fs::read_dir(folder).map_err(|error| format!("cannot be read: {error}"))?;
    let mut paths: Vec<PathBuf> = listing
        .filter_map(Result::ok)
        .map(|entry| entry.path())
        .filter(|path| path.is_file() && path.extension().is_some_and(|end| end == "yaml" || end == "yml" || end == "json"))
        .collect();
    paths.sort();
    if paths.is_empty() { Err("has no .yaml, .yml or .json file".to_owned()) } else { Ok(paths) }
}

fn read_source(source: &Source, check_join: CheckJoin, adapt: Adapt, loaded: &mut Vec<Loaded>, problems: &mut Vec<Problem>) {
    if source.bytes.len() as u64 > MAX_FILE_BYTES {
        problems.push(source.problem(None, "", format!("is larger than {MAX_FILE_BYTES} bytes")));
        return;
    }
    let text = match std::str::from_utf8(&source.bytes) {
        Ok(text) => text,
        Err(error) => {
            let (place, field) = locate(&source.bytes, error.valid_up_to());
            problems.push(source.problem(Some(place), field, "is not UTF-8: save the file in this encoding"));
            return;
        }
    };
    // Some editors begin a file with a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    match tree::parse(text) {
        Err((place, message)) => {
            let field = key_on_line(text.lines().nth(usize::try_from(place.line.saturating_sub(1)).unwrap_or(0)).unwrap_or(""));
            let hint = roadstead_class::unquoted_expression_hint(text).map(|hint| format!("; {hint}")).unwrap_or_default();
            problems.push(source.problem((place.line > 0).then_some(place), field, message + &hint));
        }
        Ok(nodes) => {
            for node in nodes {
                match unpacked(source, node) {
                    Ok(nodes) => nodes.into_iter().filter_map(adapt).for_each(|node| match read_document(source, node, check_join) {
                        Ok(item) => loaded.push(item),
                        Err(found) => problems.extend(found),
                    }),
                    Err(found) => problems.push(found),
                }
            }
        }
    }
}

/// Returns the items of a document with `kind: List`, which `get -o json` prints for several objects. Returns any other document unchanged.
fn unpacked(source: &Source, node: Node) -> Result<Vec<Node>, Problem> {
    let text = |key: &str| node.get(key).and_then(Node::text);
    if text("kind") != Some(LIST_KIND) || text("apiVersion") != Some(API_VERSION) {
        return Ok(vec![node]);
    }
    let place = Some(node.place_of("items"));
    let Value::Map(entries) = node.value else { return Ok(Vec::new()) };
    match entries.into_iter().find(|entry| entry.key == "items").map(|entry| entry.value.value) {
        Some(Value::List(items)) => Ok(items),
        Some(_) | None => Err(source.problem(place, "items", "must be a list of documents")),
    }
}

/// Position of a byte that is not UTF-8, and the key on its line.
fn locate(bytes: &[u8], at: usize) -> (Place, String) {
    let before = &bytes[..at];
    let start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
    let line = before.iter().filter(|byte| **byte == b'\n').count() as u64 + 1;
    let prefix = String::from_utf8_lossy(&before[start..]);
    (Place { line, column: prefix.chars().count() as u64 + 1 }, key_on_line(&prefix))
}

/// The last key on a line. If the text is not valid YAML, the message names this key as the field.
fn key_on_line(line: &str) -> String {
    let head = line.rsplit_once(':').map_or("", |(head, _)| head);
    let key: String = head.chars().rev().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
    shortened(&key.chars().rev().collect::<String>())
}

fn read_document(source: &Source, node: Node, check_join: CheckJoin) -> Result<Loaded, Vec<Problem>> {
    let kind = kind_of(source, &node)?;
    let (Metadata { name: Label(name), labels, .. }, mut spec) = match kind {
        Kind::Policy => read_kind::<PolicySpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Policy(spec))),
        Kind::Pool => read_kind::<PoolSpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Pool(spec))),
        Kind::Store => read_kind::<StoreSpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Store(spec))),
        Kind::Class => read_kind::<ClassSpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Class(Box::new(spec)))),
        Kind::Cluster => read_kind::<ClusterSpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Cluster(Box::new(spec)))),
        Kind::Window => read_kind::<WindowSpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Window(spec))),
        Kind::Tenant => read_kind::<TenantSpec>(source, &node).map(|(metadata, spec)| (metadata, Spec::Tenant(Box::new(spec)))),
    }
    .map_err(|problem| vec![problem])?;
    let (mut findings, mut refusals) = (Findings::default(), Vec::new());
    if labels.is_some() && kind != Kind::Tenant {
        findings.add("metadata.labels", "only a tenant has this field; the labels of a cluster are in `spec.labels`");
    }
    match &mut spec {
        Spec::Policy(_) if name != POLICY_NAME => {
            findings.add("metadata.name", format!("must be `{POLICY_NAME}`, the name of the only policy"));
        }
        Spec::Policy(policy) => {
            if let Some(problem) = policy.moves.window.as_deref().and_then(roadstead_wire::window::problem) {
                findings.add("spec.moves.window", problem);
            }
        }
        Spec::Pool(pool) => pool.check(check_join, &mut findings),
        Spec::Store(store) => store.check(&mut findings),
        Spec::Window(window) => window.check(&mut findings),
        Spec::Class(class) => {
            class.inline(&source.folder, &mut findings);
            refusals = class.check(&name, &mut findings);
        }
        Spec::Cluster(cluster) => cluster.check(check_join, &mut findings),
        Spec::Tenant(tenant) => {
            tenant.labels = labels;
            tenant.check(&mut findings);
        }
    }
    let mut loaded = Loaded { document: Document { name, spec }, file: source.file.clone(), node, refusals: Vec::new() };
    loaded.refusals = refusals.into_iter().map(|Finding { field, problem }| loaded.problem(&field, problem)).collect();
    let problems: Vec<Problem> = findings.0.into_iter().map(|(field, message)| loaded.problem(&field, message)).collect();
    if problems.is_empty() { Ok(loaded) } else { Err(problems) }
}

/// Checks `apiVersion`, and reads `kind`, which decides the type of the spec.
fn kind_of(source: &Source, node: &Node) -> Result<Kind, Vec<Problem>> {
    let problem = |field: &str, message: String| vec![source.problem(Some(node.place_of(field)), field, message)];
    if !matches!(node.value, Value::Map(_)) {
        return Err(problem("", "a document must be a map with apiVersion, kind, metadata and spec".to_owned()));
    }
    match node.get("apiVersion").map(Node::text) {
        None => return Err(problem("apiVersion", format!("is missing: write `apiVersion: {API_VERSION}`"))),
        Some(Some(API_VERSION)) => {}
        Some(other) => {
            let other = other.map_or("the value".to_owned(), |text| format!("`{}`", shortened(text)));
            let message = format!(
                "{other} is not supported: write `{API_VERSION}`; manifests of Kubernetes belong in a class, which `roadstead class import` writes"
            );
            return Err(problem("apiVersion", message));
        }
    }
    let known = || Kind::ALL.map(Kind::name).join(", ");
    match node.get("kind").map(Node::text) {
        None => Err(problem("kind", format!("is missing: write one of {}", known()))),
        Some(text) => Kind::ALL.into_iter().find(|kind| Some(kind.name()) == text).ok_or_else(|| {
            let text = text.map_or("the value".to_owned(), |text| format!("`{}`", shortened(text)));
            problem("kind", format!("{text} is not one of {}", known()))
        }),
    }
}

fn read_kind<'de, S: Deserialize<'de>>(source: &Source, node: &'de Node) -> Result<(Metadata, S), Problem> {
    let envelope: Envelope<S> =
        from_node(node).map_err(|error| source.problem(error.place.or(Some(node.place)), error.field(), error.message))?;
    Ok((envelope.metadata, envelope.spec))
}

fn find_duplicates(loaded: &[Loaded], problems: &mut Vec<Problem>) {
    let mut seen: BTreeMap<String, &Loaded> = BTreeMap::new();
    for item in loaded {
        if let Some(first) = seen.insert(item.document.identity(), item) {
            let message = format!("{} is already declared in {}", item.document.identity(), first.place());
            problems.push(item.problem("metadata.name", message));
        }
    }
}

/// The pools, class versions and clusters that the input declares.
#[must_use]
pub fn declared(loaded: &[Loaded]) -> Known {
    let mut known = Known::default();
    for item in loaded {
        let name = item.document.name.clone();
        match &item.document.spec {
            Spec::Pool(_) => {
                known.pools.insert(name);
            }
            Spec::Class(class) => {
                known.classes.insert(ClassRef { name, version: class.version.clone() }, class.values_schema().unwrap_or_default());
            }
            Spec::Cluster(_) => {
                known.clusters.insert(name);
            }
            Spec::Policy(_) | Spec::Window(_) | Spec::Store(_) | Spec::Tenant(_) => {}
        }
    }
    known
}

/// Checks that every pool, class and cluster to which a document refers is in the input or in `known`. Also checks that the tenants' values
/// match the schemas of their classes.
///
/// # Errors
/// All references to unknown objects, and all values that do not match.
pub fn check_references(loaded: &[Loaded], known: &Known) -> Result<(), BadInput> {
    let here = declared(loaded);
    // If this client cannot parse a stored schema, only the service checks the values.
    let parse = |(class, text): (&ClassRef, &String)| Schema::parse(text).ok().map(|schema| (class.clone(), schema));
    let schemas: BTreeMap<ClassRef, Schema> = known.classes.iter().chain(&here.classes).filter_map(parse).collect();
    let pool = |name: &str| here.pools.contains(name) || known.pools.contains(name);
    let mut problems = Vec::new();
    for item in loaded {
        let missing = |field: &str, what: String| item.problem(field, format!("{what}: it is neither in this input nor on the server"));
        let no_pool = |field: &str, name: &str| Problem { names_unknown_pool: true, ..missing(field, format!("unknown pool `{name}`")) };
        match &item.document.spec {
            Spec::Cluster(cluster) if !pool(&cluster.pool.0) => {
                problems.push(no_pool("spec.pool", &cluster.pool.0));
            }
            Spec::Tenant(tenant) => {
                let class = tenant.class.parse::<ClassRef>().ok();
                if class.is_none() && here.classes.keys().chain(known.classes.keys()).all(|it| it.name != tenant.class) {
                    problems.push(missing("spec.class", format!("unknown class `{}`", tenant.class)));
                }
                if let Some(schema) = class.as_ref().and_then(|class| schemas.get(class)) {
                    let refusals = schema.refusals(serde_json::Value::Object(tenant.values.clone()));
                    problems.extend(refusals.into_iter().map(|Finding { field, problem }| item.problem(&field, problem)));
                }
                if let Some(class) = class.filter(|class| !here.classes.contains_key(class) && !known.classes.contains_key(class)) {
                    problems.push(missing("spec.class", format!("unknown class `{class}`")));
                }
                if let Some(name) = tenant.constraints.pool.as_ref().filter(|name| !pool(&name.0)) {
                    problems.push(no_pool("spec.constraints.pool", &name.0));
                }
                let cluster = |name: &str| here.clusters.contains(name) || known.clusters.contains(name);
                if let Some(name) = tenant.constraints.cluster.as_ref().filter(|name| !cluster(&name.0)) {
                    problems.push(missing("spec.constraints.cluster", format!("unknown cluster `{name}`")));
                }
            }
            Spec::Cluster(_) | Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Class(_) => {}
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(BadInput(problems)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_stays_in_one_line() {
        let problem =
            Problem { file: "-".to_owned(), place: None, field: "a\nb".to_owned(), message: "c\nd".to_owned(), names_unknown_pool: false };
        assert_eq!(problem.to_string(), r"-: a\u000ab: c\u000ad");
    }
}
