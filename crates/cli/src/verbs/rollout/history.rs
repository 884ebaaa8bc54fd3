//! `rollout history`: the versions of a class in the order in which they were stored, and how many tenants have each.
//!
//! The service keeps only the latest roll-out of a class. Earlier changes are in the events of the tenants.

use roadstead_client::Client;
use serde::Serialize;

use super::document::state_name;
use super::read::read_all;
use crate::failure::{Exit, Failure, LISTS_CLASSES};
use crate::output::listing::{Row, Style};
use crate::output::{Cells, dash_or, out, print_note, status};

#[derive(Serialize)]
struct Version {
    class: String,
    version: String,
    revision: String,
    tenants: u32,
    /// The state of the latest roll-out, if it concerns this version.
    #[serde(skip_serializing_if = "String::is_empty")]
    rollout: String,
}

impl Row for Version {
    const HEADINGS: &'static [&'static str] = &["VERSION", "REVISION", "TENANTS", "LATEST ROLL-OUT"];

    fn identity(&self) -> String {
        format!("class/{}@{}", self.class, self.version)
    }

    fn cells(&self, _wide: bool) -> Cells {
        vec![self.version.clone(), self.revision.clone(), self.tenants.to_string(), dash_or(&self.rollout).to_owned()]
    }
}

pub(super) async fn print(client: &Client, name: &str, style: Style) -> Result<(), Failure> {
    let (mut classes, rollouts) = (client.classes(false).await?, read_all(client, false).await?);
    classes.retain(|class| class.name == name);
    if classes.is_empty() {
        return Err(Failure::new(Exit::NotFound, format!("class `{name}` does not exist")).hint(LISTS_CLASSES));
    }
    classes.sort_by_key(|class| class.revision.map(|revision| (revision.incarnation, revision.index)));
    let versions = classes.into_iter().map(|class| {
        let latest = rollouts.iter().find(|rollout| rollout.class == name && rollout.version == class.version);
        let rollout = latest.map(|it| format!("{}{}", if it.undo { "undo:" } else { "" }, state_name(it))).unwrap_or_default();
        let revision = status::revision(class.revision.as_ref());
        Version { class: class.name, version: class.version, revision, tenants: class.tenants, rollout }
    });
    let versions: Vec<Version> = versions.collect();
    out(&style.rows(&versions, &versions)?);
    if style.format.is_for_people() {
        print_note!("note: only the latest roll-out is kept; `roadstead events TENANT` shows when a tenant got its versions");
    }
    Ok(())
}
