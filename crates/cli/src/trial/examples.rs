//! The example documents, embedded in the binary so that `dev` and `demo` run from any folder.

use std::path::Path;

use crate::failure::Failure;

/// Path of each file below `examples/`, and the file's content.
const FILES: [(&str, &str); 42] = [
    ("README.md", include_str!("../../../../examples/README.md")),
    ("git/tenants/anvils.yaml", include_str!("../../../../examples/git/tenants/anvils.yaml")),
    ("git/flux.yaml", include_str!("../../../../examples/git/flux.yaml")),
    ("git/argo-cd.yaml", include_str!("../../../../examples/git/argo-cd.yaml")),
    ("git/main.tf", include_str!("../../../../examples/git/main.tf")),
    ("policy.yaml", include_str!("../../../../examples/policy.yaml")),
    ("pools.yaml", include_str!("../../../../examples/pools.yaml")),
    ("classes.yaml", include_str!("../../../../examples/classes.yaml")),
    ("shop-1.0/web.yaml", include_str!("../../../../examples/shop-1.0/web.yaml")),
    ("shop-1.0/db.yaml", include_str!("../../../../examples/shop-1.0/db.yaml")),
    ("shop-1.0-media/media.yaml", include_str!("../../../../examples/shop-1.0-media/media.yaml")),
    ("sqldb-1.0/db.yaml", include_str!("../../../../examples/sqldb-1.0/db.yaml")),
    ("devices-1.0/broker.yaml", include_str!("../../../../examples/devices-1.0/broker.yaml")),
    ("devices-1.0/gateway.yaml", include_str!("../../../../examples/devices-1.0/gateway.yaml")),
    ("timeseries-1.0/store.yaml", include_str!("../../../../examples/timeseries-1.0/store.yaml")),
    ("timeseries-1.0/query.yaml", include_str!("../../../../examples/timeseries-1.0/query.yaml")),
    ("warehouse-1.0/warehouse.yaml", include_str!("../../../../examples/warehouse-1.0/warehouse.yaml")),
    ("clusters-own.yaml", include_str!("../../../../examples/clusters-own.yaml")),
    ("clusters-aws.yaml", include_str!("../../../../examples/clusters-aws.yaml")),
    ("clusters-gcp.yaml", include_str!("../../../../examples/clusters-gcp.yaml")),
    ("clusters-azure.yaml", include_str!("../../../../examples/clusters-azure.yaml")),
    ("tenants.yaml", include_str!("../../../../examples/tenants.yaml")),
    ("web-application/class.yaml", include_str!("../../../../examples/web-application/class.yaml")),
    ("web-application/manifests.yaml", include_str!("../../../../examples/web-application/manifests.yaml")),
    ("database-service/class.yaml", include_str!("../../../../examples/database-service/class.yaml")),
    ("database-service/manifests.yaml", include_str!("../../../../examples/database-service/manifests.yaml")),
    ("database-service/pgbouncer.ini", include_str!("../../../../examples/database-service/pgbouncer.ini")),
    ("device-manager/class.yaml", include_str!("../../../../examples/device-manager/class.yaml")),
    ("device-manager/manifests.yaml", include_str!("../../../../examples/device-manager/manifests.yaml")),
    ("spillover/model.yaml", include_str!("../../../../examples/spillover/model.yaml")),
    ("spillover/aws.yaml", include_str!("../../../../examples/spillover/aws.yaml")),
    ("spillover/gcp.yaml", include_str!("../../../../examples/spillover/gcp.yaml")),
    ("spillover/azure.yaml", include_str!("../../../../examples/spillover/azure.yaml")),
    ("spillover/docker.yaml", include_str!("../../../../examples/spillover/docker.yaml")),
    ("history/fleet.yaml", include_str!("../../../../examples/history/fleet.yaml")),
    ("history/more-racks.yaml", include_str!("../../../../examples/history/more-racks.yaml")),
    ("history/signups.csv", include_str!("../../../../examples/history/signups.csv")),
    ("website/site.yaml", include_str!("../../../../examples/website/site.yaml")),
    ("backend/class.yaml", include_str!("../../../../examples/backend/class.yaml")),
    ("backend/backend.sh", include_str!("../../../../examples/backend/backend.sh")),
    ("backend/backend.py", include_str!("../../../../examples/backend/backend.py")),
    ("what-if/unplaceable.yaml", include_str!("../../../../examples/what-if/unplaceable.yaml")),
];

/// Writes the examples into a folder. Existing files stay unchanged.
///
/// # Errors
/// The folder cannot be written.
pub fn write(folder: &Path) -> Result<(), Failure> {
    for (name, content) in FILES {
        let path = folder.join(name);
        let parent = path.parent().unwrap_or(folder);
        std::fs::create_dir_all(parent).map_err(|error| Failure::failed(format!("cannot create {}: {error}", parent.display())))?;
        if !path.exists() {
            std::fs::write(&path, content).map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use roadstead_documents::document::Kind;
    use roadstead_documents::files::{Known, check_references};

    use super::*;
    use crate::input::load;

    #[test]
    fn the_examples_are_valid_documents_with_twenty_clusters() {
        let folder = tempfile::tempdir().expect("folder");
        write(folder.path()).expect("write");
        let loaded = load(&[folder.path().to_owned()]).unwrap_or_else(|bad| panic!("{bad}"));
        assert!(loaded.iter().all(|item| item.refusals.is_empty()), "the service accepts the classes");
        check_references(&loaded, &Known::default()).unwrap_or_else(|bad| panic!("{bad}"));
        let count = |kind| loaded.iter().filter(|item| item.document.spec.kind() == kind).count();
        assert_eq!((count(Kind::Policy), count(Kind::Pool), count(Kind::Class), count(Kind::Cluster)), (1, 4, 6, 20));
        assert_eq!(load(&[folder.path().join("what-if")]).expect("good").len(), 1);
    }

    #[test]
    fn every_example_file_is_embedded() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
        let mut found = Vec::new();
        let mut folders = vec![root.clone()];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).expect("folder") {
                let path = entry.expect("entry").path();
                if path.is_dir() {
                    folders.push(path);
                } else {
                    found.push(path.strip_prefix(&root).expect("below").to_string_lossy().into_owned());
                }
            }
        }
        found.sort();
        let mut embedded: Vec<String> = FILES.iter().map(|(name, _)| (*name).to_owned()).collect();
        embedded.sort();
        assert_eq!(embedded, found);
    }
}
