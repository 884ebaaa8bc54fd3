//! `--write`: writes the versions that roll-outs gave tenants into the tenants' documents.
//!
//! Only the text of the version is replaced, so comments, quotation marks, line ends and byte order marks stay as they are. Each new text
//! is parsed again and compared with the expected documents before any file is written.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use roadstead_agent::whole_file;
use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::document::{Kind, Spec};
use roadstead_documents::files::{BadInput, Loaded, load_adapted, load_adapted_text};
use roadstead_documents::tenant::ClassRef;
use roadstead_documents::tree::{Node, Place, Value};
use serde::Serialize;

use crate::failure::Failure;
use crate::input::check_join;
use crate::output::{Format, out, print_line, print_note};

/// The maximum number of tenants in one call; the limit of the service.
const NAMES_PER_CALL: usize = 1000;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// A change of the field `spec.class` in one document.
#[derive(Debug, Serialize)]
struct Edit {
    file: String,
    #[serde(skip)]
    place: Place,
    tenant: String,
    from: String,
    to: String,
}

impl Edit {
    fn line(&self) -> String {
        format!("{}:{}: tenant/{} from {} to {}", self.file, self.place.line, self.tenant, self.from, self.to)
    }
}

/// Updates the files, and prints the changes.
pub(super) async fn write(client: &Client, paths: &[PathBuf], dry_run: bool, format: Format) -> Result<(), Failure> {
    let edits = update(client, paths, dry_run).await?;
    if matches!(format, Format::Json | Format::Yaml) {
        out(&format.render(&edits, String::new)?);
    } else if edits.is_empty() {
        print_line!("no document has a version that a roll-out has replaced");
    } else {
        edits.iter().for_each(|edit| print_line!("{}{}", edit.line(), if dry_run { " (dry run)" } else { "" }));
    }
    Ok(())
}

/// Updates the files, and prints the changes to stderr: stdout has the roll-out.
pub(super) async fn write_after_rollout(client: &Client, paths: &[PathBuf]) -> Result<(), Failure> {
    update(client, paths, false).await?.iter().for_each(|edit| print_note!("{}", edit.line()));
    Ok(())
}

/// Reads documents, and the Kubernetes objects of the bridge.
pub(super) fn load(paths: &[PathBuf]) -> Result<Vec<Loaded>, BadInput> {
    load_adapted(paths, check_join, as_document)
}

/// Drops the fields that only a Kubernetes object of the kind `Tenant` has. Skips objects of other API groups, such as a Namespace.
fn as_document(mut node: Node) -> Option<Node> {
    let text = |key: &str| node.get(key).and_then(Node::text);
    if text("apiVersion").is_some_and(|version| !version.starts_with("roadstead")) {
        return None;
    }
    if text("kind") == Some(Kind::Tenant.name())
        && let Value::Map(entries) = &mut node.value
    {
        for entry in entries {
            match (entry.key.as_str(), &mut entry.value.value) {
                ("metadata", Value::Map(fields)) => fields.retain(|field| field.key == "name"),
                ("spec", Value::Map(fields)) => fields.retain(|field| field.key != "labels"),
                _ => {}
            }
        }
    }
    Some(node)
}

async fn update(client: &Client, paths: &[PathBuf], dry_run: bool) -> Result<Vec<Edit>, Failure> {
    let loaded = load(paths)?;
    let edits = edits(client, &loaded).await?;
    let mut by_file = BTreeMap::<&str, Vec<&Edit>>::new();
    edits.iter().for_each(|edit| by_file.entry(&edit.file).or_default().push(edit));
    let mut texts = Vec::new();
    for (file, edits) in by_file {
        let text = fs::read_to_string(file).map_err(|error| Failure::failed(format!("cannot read {file}: {error}")))?;
        texts.push((file, edited(file, &text, &edits)?));
    }
    for (file, text) in texts.iter().filter(|_| !dry_run) {
        replace(Path::new(file), text).map_err(|error| Failure::failed(format!("cannot write {file}: {error}")))?;
    }
    Ok(edits)
}

/// The edits for all documents whose version a roll-out has replaced. Any other difference is an edit that was not applied yet.
async fn edits(client: &Client, loaded: &[Loaded]) -> Result<Vec<Edit>, Failure> {
    let tenants: Vec<(&Loaded, &str)> = loaded.iter().filter_map(|item| Some((item, class_of(item)?))).collect();
    let mut edits = Vec::new();
    for part in tenants.chunks(NAMES_PER_CALL) {
        let request = v1::GetReplacedVersionsRequest { tenants: part.iter().map(|(item, _)| item.document.name.clone()).collect() };
        let found = send!(client, "read the versions of the tenants", rollout, get_replaced_versions, request)?.tenants;
        let found: BTreeMap<&str, &v1::ReplacedVersions> = found.iter().map(|known| (known.tenant.as_str(), known)).collect();
        edits.extend(part.iter().filter_map(|(item, from)| {
            let (known, class) = (found.get(item.document.name.as_str())?, from.parse::<ClassRef>().ok()?);
            (class.name == known.class && known.replaced.contains(&class.version)).then(|| Edit {
                file: item.file.clone(),
                place: item.node.place_of("spec.class"),
                tenant: known.tenant.clone(),
                from: (*from).to_owned(),
                to: format!("{}@{}", known.class, known.version),
            })
        }));
    }
    Ok(edits)
}

fn class_of(item: &Loaded) -> Option<&str> {
    if let Spec::Tenant(tenant) = &item.document.spec { Some(&tenant.class) } else { None }
}

/// The text of a file after its edits.
///
/// # Errors
/// A version is not written in the document itself, or the edits would change more than they should.
fn edited(file: &str, text: &str, edits: &[&Edit]) -> Result<String, Failure> {
    let refused = |edit: &Edit| {
        let message = format!("{}: cannot be changed without changing something else; nothing was written", edit.line());
        Failure::failed(message)
            .hint(format!("write `class: {}` by hand; the value may be a YAML anchor or alias, or contain escapes", edit.to))
    };
    let lines = line_starts(text);
    let mut spans = Vec::new();
    for edit in edits {
        spans.push((find_value(text, &lines, edit).ok_or_else(|| refused(edit))?, *edit));
    }
    // Tenants that share their spec through a YAML alias have the same span.
    spans.sort_by_key(|(start, _)| *start);
    spans.dedup_by_key(|(start, _)| *start);
    let (mut new, mut copied) = (String::with_capacity(text.len()), 0);
    for (start, edit) in spans {
        new.extend([text.get(copied..start).ok_or_else(|| refused(edit))?, &edit.to]);
        copied = start + edit.from.len();
    }
    new.push_str(&text[copied..]);
    match edits.first() {
        Some(first) if !differs_only_by(file, text, &new, edits) => Err(refused(first)),
        Some(_) | None => Ok(new),
    }
}

/// The offset of each line. Like the parser, this skips a byte order mark, and accepts LF, CR LF and CR as line ends.
fn line_starts(text: &str) -> Vec<usize> {
    let first = if text.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len_utf8() } else { 0 };
    let ends = text.match_indices(['\n', '\r']).filter(|(at, _)| !text[*at..].starts_with("\r\n"));
    std::iter::once(first).chain(ends.map(|(at, _)| at + 1)).collect()
}

/// The offset of an edit's old text, in the line of its place and not before the place.
fn find_value(text: &str, lines: &[usize], edit: &Edit) -> Option<usize> {
    let [line, column] = [edit.place.line, edit.place.column].map(|number| usize::try_from(number).ok()?.checked_sub(1));
    let line_start = *lines.get(line?)?;
    let start = line_start + text[line_start..].char_indices().nth(column?)?.0;
    let end = lines.get(line? + 1).copied().unwrap_or(text.len());
    Some(start + text.get(start..end)?.find(&edit.from)?)
}

/// Whether the new text has the same documents as the old text, except for the edits.
fn differs_only_by(file: &str, old: &str, new: &str, edits: &[&Edit]) -> bool {
    let folder = Path::new(file).parent().unwrap_or(Path::new("."));
    let [Ok(old), Ok(new)] = [old, new].map(|text| load_adapted_text(file, folder, text.as_bytes(), check_join, as_document)) else {
        return false;
    };
    let wanted: BTreeMap<&str, &String> = edits.iter().map(|edit| (edit.tenant.as_str(), &edit.to)).collect();
    let expected = old.into_iter().map(|Loaded { mut document, .. }| {
        if let (Spec::Tenant(tenant), Some(class)) = (&mut document.spec, wanted.get(document.name.as_str())) {
            tenant.class.clone_from(class);
        }
        document
    });
    expected.eq(new.into_iter().map(|item| item.document))
}

/// Replaces a file in one step. The file keeps its mode, and a symbolic link keeps pointing to it.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    let path = fs::canonicalize(path)?;
    let mode = fs::metadata(&path)?.permissions().mode() & 0o777;
    whole_file::replace(&path, text.as_bytes(), mode)?;
    fs::set_permissions(&path, Permissions::from_mode(mode))
}
