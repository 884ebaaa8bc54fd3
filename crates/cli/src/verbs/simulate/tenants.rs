//! Gives the rows of a trace their classes and regions.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_core::model::{Constraints, Name};
use roadstead_documents::document::Spec;
use roadstead_documents::files::Loaded;
use roadstead_replay::Life;
use roadstead_replay::trace::{Entry, Problem};

/// `default_class` applies to rows without a class. Capitals do not matter, because spreadsheets add them.
pub(super) fn lives(entries: &[Entry], documents: &[Vec<Loaded>], default_class: Option<&str>) -> Result<Vec<Life>, Problem> {
    let (mut classes, mut regions) = (BTreeMap::new(), BTreeMap::from([(String::new(), Arc::default())]));
    let mut add_region = |region: &str| {
        regions
            .entry(region.to_lowercase())
            .or_insert_with(|| Arc::new(Constraints { regions: vec![region.to_owned()], ..Constraints::default() }));
    };
    for document in documents.iter().flatten().map(|item| &item.document) {
        match &document.spec {
            Spec::Class(class) => classes.extend(
                Name::new(&document.name)
                    .map(|name| (format!("{name}@{}", class.version).to_lowercase(), (name, class.version.to_string()))),
            ),
            Spec::Cluster(cluster) => add_region(&cluster.region),
            Spec::Pool(pool) => pool.cloud.iter().for_each(|cloud| add_region(&cloud.cluster.region)),
            Spec::Policy(_) | Spec::Window(_) | Spec::Store(_) | Spec::Tenant(_) => {}
        }
    }
    let life = |entry: &Entry| {
        let class = class_of(&classes, &default_class.filter(|_| entry.class.is_empty()).unwrap_or(&entry.class).to_lowercase())?;
        let unknown =
            || format!("no cluster or pool is in the region {:?}; the fleet has {}", entry.region, listed(regions.keys().skip(1)));
        let constraints = regions.get(&entry.region.to_lowercase()).ok_or_else(unknown)?.clone();
        Ok(Life { created: entry.created, deleted: entry.deleted, class, constraints })
    };
    entries.iter().map(|entry| life(entry).map_err(|message| Problem { line: entry.line, message })).collect()
}

/// The version or the whole name may be missing if only one class version fits.
fn class_of(classes: &BTreeMap<String, (Name, String)>, wanted: &str) -> Result<(Name, String), String> {
    let mut fitting = classes.iter().filter(|(whole, (name, _))| ["", name.as_str(), whole].contains(&wanted));
    let why = match (fitting.next(), fitting.next()) {
        (Some((_, class)), None) => return Ok(class.clone()),
        _ if classes.is_empty() => return Err("the fleet has no class: add its document with -f".to_owned()),
        _ if wanted.is_empty() => "the row has no class: add a column `class`, or --class".to_owned(),
        (Some(_), Some(_)) => format!("the class {wanted:?} needs its version"),
        (None, _) => format!("the class {wanted:?} is unknown"),
    };
    Err(format!("{why}; the fleet has {}", listed(classes.keys())))
}

fn listed<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.cloned().collect::<Vec<_>>().join(", ")
}
