//! Finds the volume and folder that a container sees at a path.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::fields::{containers, list, text};
use crate::kinds;
use crate::rendered::{Manifest, Rendered};
use crate::volumes::replica_volume;

/// A container of a workload's first replica, which stands for all.
pub(crate) struct Mounts<'a> {
    workload: &'a Manifest,
    pub(crate) container: &'a Value,
}

/// Each container that both versions have, after the name of its workload.
pub(crate) fn pairs<'a>(old: &'a Rendered, new: &'a Rendered) -> impl Iterator<Item = (String, Mounts<'a>, Mounts<'a>)> {
    let all = |rendered: &'a Rendered| {
        rendered.manifests().filter(|it| kinds::scales(&it.id.kind)).flat_map(|workload| {
            containers(&workload.body["spec"]["template"]["spec"])
                .map(move |(name, container)| ((workload.id.to_string(), name), Mounts { workload, container }))
        })
    };
    let mut before: BTreeMap<_, _> = all(old).collect();
    all(new).filter_map(move |(place, after)| before.remove(&place).map(|before| (place.0, before, after)))
}

impl<'a> Mounts<'a> {
    pub(crate) fn paths(&self) -> impl Iterator<Item = &'a str> {
        list(self.container, "volumeMounts").map(|mount| text(mount, "/mountPath"))
    }

    /// The variables with a written value.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        list(self.container, "env").filter_map(|env| Some((text(env, "/name"), env["value"].as_str()?)))
    }

    /// The claim and the folder in it. The name is empty for other kinds of volumes.
    pub(crate) fn at(&self, path: &str) -> Option<(String, PathBuf)> {
        let above =
            list(self.container, "volumeMounts").filter_map(|it| Some((it, Path::new(path).strip_prefix(text(it, "/mountPath")).ok()?)));
        let (mount, rest) = above.min_by_key(|(_, rest)| rest.components().count())?;
        let declared = list(&self.workload.body["spec"]["template"]["spec"], "volumes").find(|it| it["name"] == mount["name"]);
        let claim = declared.map_or_else(
            || replica_volume(text(mount, "/name"), &self.workload.id.name, 0),
            |it| text(it, "/persistentVolumeClaim/claimName").to_owned(),
        );
        let expand = |part: &'a str| {
            let name = part.strip_prefix("$(").and_then(|it| it.strip_suffix(')'));
            self.variables().find(|it| Some(it.0) == name).map_or(part, |it| it.1)
        };
        let folder: PathBuf = mount["subPathExpr"].as_str().unwrap_or(text(mount, "/subPath")).split('/').map(expand).collect();
        Some((claim, folder.join(rest)))
    }
}
