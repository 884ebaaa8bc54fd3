//! Finds the volumes that a change of the class version detaches. A renamed volume is one detached volume and one empty volume.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::change::Change;
use roadstead_documents::document::Spec;
use roadstead_documents::files::Loaded;
use roadstead_documents::object::Object;

use crate::failure::{Exit, Failure};

/// The class versions that changes may refer to.
#[derive(Debug)]
pub struct ClassVolumes {
    /// The class versions of the service, oldest first, followed by the new versions in the input.
    classes: Vec<v1::Class>,
    /// For each class, the version that a tenant gets if its document names none.
    current_versions: BTreeMap<String, String>,
}

impl ClassVolumes {
    /// Reads the class versions. If the certificate may not read classes, only the versions in the input are known.
    ///
    /// # Errors
    /// The call fails.
    pub async fn read(client: &Client, loaded: &[Loaded]) -> Result<Self, Failure> {
        let listed = send!(client, "list classes", fleet, list_classes, v1::ListClassesRequest::default());
        let v1::ListClassesResponse { mut classes, current_versions, .. } = match listed.map_err(Failure::from) {
            Err(failure) if failure.exit == Exit::Permission => v1::ListClassesResponse::default(),
            listed => listed?,
        };
        classes.sort_by_key(|class| class.revision.map(|revision| (revision.incarnation, revision.index)));
        let mut all = Self { classes, current_versions: current_versions.into_iter().collect() };
        for item in loaded {
            if let Spec::Class(spec) = &item.document.spec
                && all.find(&item.document.name, &spec.version).is_none()
            {
                all.classes.push(spec.to_wire(&item.document.name));
                all.current_versions.entry(item.document.name.clone()).or_insert_with(|| spec.version.clone());
            }
        }
        Ok(all)
    }

    /// A warning if the change detaches volumes of a placed tenant, or adds a class version that lacks volumes of the previous version.
    #[must_use]
    pub fn warning(&self, change: &Change) -> Option<String> {
        let (old, new) = match (&change.current, &change.desired) {
            (Some(Object::Tenant(current)), Object::Tenant(desired)) => {
                current.status.as_ref()?.binding.as_ref()?;
                let (old, new) = (current.spec.as_ref()?, desired.spec.as_ref()?);
                (self.find(&old.class, &old.version)?, self.find(&new.class, &new.version)?)
            }
            (None, Object::Class(new)) => {
                let versions = self.classes.iter().filter(|class| class.name == new.name);
                (versions.take_while(|class| class.version != new.version).last()?, &**new)
            }
            _ => return None,
        };
        let detached = only_in(old, new)?;
        let added = only_in(new, old).map(|added| format!(" Nothing is copied to {added}.")).unwrap_or_default();
        let [old, new] = [old, new].map(|class| format!("{}@{}", class.name, class.version));
        let effect = format!("the change from {old} to {new} detaches {detached}: the data is kept, but no pod mounts it");
        Some(format!("{}: {effect}.{added} A change back to {old} attaches the data again", change.desired.identity()))
    }

    fn find(&self, name: &str, version: &str) -> Option<&v1::Class> {
        let version = if version.is_empty() { self.current_versions.get(name)?.as_str() } else { version };
        self.classes.iter().find(|class| class.name == name && class.version == version)
    }
}

/// The volumes that `class` has and `other` lacks, as text; `None` if there are none.
fn only_in(class: &v1::Class, other: &v1::Class) -> Option<String> {
    let lacking = class.volumes.iter().filter(|volume| other.volumes.iter().all(|known| known.name != volume.name));
    let names: Vec<String> = lacking.map(|volume| format!("volume `{}`", volume.name)).collect();
    (!names.is_empty()).then(|| names.join(" and "))
}
