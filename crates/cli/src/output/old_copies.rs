//! The volumes that moves have left behind, in documents and as text.

use roadstead_api::v1;
use roadstead_documents::quantity::Bytes;
use roadstead_documents::tenant::timestamp_from_wire;
use serde::Serialize;

/// An item of `status.oldCopies` of a tenant or a migration.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OldCopy {
    cluster: String,
    storage: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_until: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleting: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    forwarding: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
}

/// The items of `status.oldCopies`.
#[must_use]
pub fn documents(copies: &[v1::OldCopy]) -> Vec<OldCopy> {
    let document = |copy: &v1::OldCopy| OldCopy {
        cluster: copy.cluster.clone(),
        storage: Bytes(copy.storage_bytes).to_string(),
        keep_until: copy.keep_until.as_ref().map(timestamp_from_wire),
        deleting: copy.deleting,
        forwarding: copy.forwarding,
        note: copy.note.clone(),
    };
    copies.iter().map(document).collect()
}

/// One line for each copy, which begins with `heading`.
#[must_use]
pub fn lines(heading: &str, copies: &[v1::OldCopy]) -> String {
    let line = |OldCopy { cluster, storage, keep_until, deleting, forwarding, note }| {
        if forwarding {
            return format!("{heading}in {cluster}: {note}\n");
        }
        let fate = if deleting { "being deleted".to_owned() } else { format!("kept until {}", keep_until.unwrap_or_default()) };
        format!("{heading}{storage} in {cluster}, {fate}{}{note}\n", if note.is_empty() { "" } else { "; " })
    };
    documents(copies).into_iter().map(line).collect()
}
