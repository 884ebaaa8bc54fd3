//! Whether volumes are copied or handed over: the flag `--volumes`, and the choices as text and in documents.

use clap::ValueEnum;
use roadstead_api::v1;
use serde::Serialize;

/// A value of `--volumes`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(in crate::verbs) enum Way {
    Auto,
    Copy,
    HandOver,
}

/// The value of the flag as the number of a [`v1::VolumeWay`].
pub(super) fn to_wire(way: Option<Way>) -> i32 {
    let wire = match way {
        None => v1::VolumeWay::Unspecified,
        Some(Way::Auto) => v1::VolumeWay::Auto,
        Some(Way::Copy) => v1::VolumeWay::Copy,
        Some(Way::HandOver) => v1::VolumeWay::HandOver,
    };
    wire.into()
}

/// A way as users write it; empty if no way was named.
pub(super) fn word(way: v1::VolumeWay) -> &'static str {
    match way {
        v1::VolumeWay::Unspecified => "",
        v1::VolumeWay::Auto => "auto",
        v1::VolumeWay::Copy => "copy",
        v1::VolumeWay::HandOver => "hand-over",
    }
}

/// The way of one volume, in a document.
#[derive(Serialize)]
pub(super) struct VolumeDocument {
    name: String,
    way: &'static str,
    why: String,
}

pub(super) fn documents(choices: &[v1::VolumeChoice]) -> Vec<VolumeDocument> {
    choices.iter().map(|choice| VolumeDocument { name: choice.name.clone(), way: word(choice.way()), why: choice.why.clone() }).collect()
}

/// One line for each volume. Each line begins with `start`.
pub(super) fn lines(start: &str, choices: &[v1::VolumeChoice]) -> String {
    let line = |choice: &v1::VolumeChoice| {
        let way = if choice.way() == v1::VolumeWay::HandOver { "handed over" } else { "copied" };
        format!("{start}{} is {way}: {}\n", choice.name, choice.why)
    };
    choices.iter().map(line).collect()
}

/// Whether a tenant has volumes, and none of them is copied.
pub(super) fn are_all_handed_over(choices: &[v1::VolumeChoice]) -> bool {
    !choices.is_empty() && choices.iter().all(|choice| choice.way() == v1::VolumeWay::HandOver)
}

/// Whether any volume is handed over.
pub(super) fn is_any_handed_over(choices: &[v1::VolumeChoice]) -> bool {
    choices.iter().any(|choice| choice.way() == v1::VolumeWay::HandOver)
}
