//! Converts what an agent reports about the entry of its cluster.

use roadstead_api::v1;
use roadstead_core::model::{EntrySupport, MAX_SERVED_CLASSES, Name, Served};

/// Leaves out invalid names, and classes beyond the limit.
#[must_use]
pub fn support(wire: &v1::EntrySupport) -> EntrySupport {
    let routed = |has_certificates: bool| if has_certificates { Served::Certificates } else { Served::Routes };
    let mut classes: Vec<_> = wire.classes.iter().filter_map(|(name, has)| Some((Name::new(name).ok()?, routed(*has)))).collect();
    classes.sort();
    classes.truncate(MAX_SERVED_CLASSES);
    EntrySupport { best: if wire.routes { routed(wire.certificates) } else { Served::Nothing }, classes }
}

/// The reverse of [`support`].
#[must_use]
pub fn wire_support(EntrySupport { best, classes }: &EntrySupport) -> v1::EntrySupport {
    let classes = classes.iter().map(|(name, served)| (name.to_string(), *served == Served::Certificates)).collect();
    v1::EntrySupport { routes: *best >= Served::Routes, certificates: *best == Served::Certificates, classes }
}
