//! Finds data that seems to be on no volume. Many charts keep nothing by default, and Roadstead moves tenants by itself.

use serde_json::Value;

use crate::parse::volumes::is_shadowed;
use crate::terms::fields::{list, text};
use crate::terms::kinds;

/// Folders whose files a program can create again.
const SCRATCH_FOLDERS: [&str; 12] = ["tmp", "temp", "cache", ".cache", "run", "log", "logs", "shm", "etc", "conf", "certs", "sockets"];
/// The starts of the names of images that keep data.
const DATABASES: [&str; 6] = ["postgres", "mysql", "mariadb", "mongo", "minio", "clickhouse"];

/// Whether a pod's volume is an `emptyDir`, which it also is without a source.
pub(crate) fn is_empty_dir(volume: &Value) -> bool {
    volume.as_object().is_some_and(|fields| fields.len() == 1 || fields.contains_key("emptyDir"))
}

/// Whether a Deployment or StatefulSet has a claim.
pub(crate) fn has_claim(workload: &Value) -> bool {
    let spec = &workload["spec"];
    list(&spec["template"]["spec"], "volumes").any(|it| it["persistentVolumeClaim"].is_object())
        || spec["volumeClaimTemplates"][0].is_object()
}

/// What an object would lose, as the rest of a sentence that begins with its name.
pub(crate) fn loss_of(object: &Value) -> Option<String> {
    let pod = kinds::scales(text(object, "/kind")).then_some(&object["spec"]["template"]["spec"])?;
    let is_unkept = |mount: &&Value| {
        list(pod, "volumes").any(|it| it["name"] == mount["name"] && is_empty_dir(it) && !is_shadowed(object, it))
            && !text(mount, "/mountPath").split('/').any(|folder| SCRATCH_FOLDERS.contains(&folder))
    };
    let mounts = list(pod, "containers").flat_map(|container| list(container, "volumeMounts"));
    let mut paths: Vec<&str> = mounts.filter(is_unkept).map(|mount| text(mount, "/mountPath")).collect();
    paths.dedup();
    let image = text(pod, "/containers/0/image").rsplit('/').next()?;
    let is_database = DATABASES.iter().any(|name| image.starts_with(name)) && !image.contains("exporter");
    let what = match paths[..] {
        [] if is_database && !has_claim(object) => "its database".to_owned(),
        [] => return None,
        _ => format!("the files in {}", paths.join(", ")),
    };
    Some(format!("loses {what} at each restart and move, also an automatic one: give it a claim if that is data"))
}
