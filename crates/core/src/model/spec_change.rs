//! The differences between two specs of a tenant, as its history records them.

use serde::{Deserialize, Serialize};

use super::{Bytes, Desired, Name, Resource, TenantSpec, VolumeSpec, amount};

/// One difference. Variants are stored in histories, so new variants are added only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpecChange {
    /// The new desired state.
    Desired(Desired),
    /// The class or its version changed.
    Class {
        /// The old class, as in `shop@1.0.0`.
        from: String,
        /// The new class.
        to: String,
    },
    /// The new class version lacks this volume. The volume's data is kept, but no pod mounts it.
    VolumeDetached(Name),
    /// The old class version lacks this volume.
    VolumeAdded(Name),
    /// The new size of a volume.
    VolumeSize(Name, Bytes),
    /// The values changed. They are too large to store in a history.
    Values,
    /// The hostnames changed.
    Hostnames,
    /// The constraints changed.
    Constraints,
    /// The new priority.
    Priority(i32),
    /// Whether deletion protection is on now.
    DeletionProtection(bool),
    /// The deadline changed.
    Deadline,
    /// The tenant's own idle time changed. Requires [`super::FeatureLevel::SLEEP`].
    Sleep,
    /// The labels changed. Requires [`super::FeatureLevel::BACKENDS`].
    Labels,
}

impl SpecChange {
    /// The differences between two specs, each with the volumes of its class version.
    pub(crate) fn between((old, old_volumes): (&TenantSpec, &[VolumeSpec]), (new, new_volumes): (&TenantSpec, &[VolumeSpec])) -> Vec<Self> {
        let [from, to] = [old, new].map(|spec| format!("{}@{}", spec.class, spec.version));
        let fields = [
            (old.desired != new.desired, Self::Desired(new.desired)),
            (from != to, Self::Class { from, to }),
            (old.values != new.values, Self::Values),
            (old.hostnames != new.hostnames, Self::Hostnames),
            (old.constraints != new.constraints, Self::Constraints),
            (old.priority != new.priority, Self::Priority(new.priority)),
            (old.deletion_protection != new.deletion_protection, Self::DeletionProtection(new.deletion_protection)),
            (old.deadline != new.deadline, Self::Deadline),
            (old.sleep_after != new.sleep_after, Self::Sleep),
            (old.labels != new.labels, Self::Labels),
        ];
        let mut changes: Vec<Self> = fields.into_iter().filter_map(|(differs, change)| differs.then_some(change)).collect();
        let detached = old_volumes.iter().filter(|volume| new_volumes.iter().all(|other| other.name != volume.name));
        changes.extend(detached.map(|volume| Self::VolumeDetached(volume.name.clone())));
        for volume in new_volumes {
            let (name, size) = (volume.name.clone(), new.size_of(volume));
            match old_volumes.iter().find(|other| other.name == name) {
                None => changes.push(Self::VolumeAdded(name)),
                Some(before) if old.size_of(before) != size => changes.push(Self::VolumeSize(name, size)),
                Some(_) => {}
            }
        }
        changes
    }

    /// The difference as a message for people.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Self::Desired(Desired::Running) => "woken".to_owned(),
            Self::Desired(Desired::Hibernated) => "hibernated".to_owned(),
            Self::Desired(Desired::Archived) => "archived".to_owned(),
            Self::Class { from, to } => format!("class changed from {from} to {to}"),
            Self::VolumeDetached(name) => format!("volume {name} detached (its data is kept)"),
            Self::VolumeAdded(name) => format!("volume {name} added"),
            Self::VolumeSize(name, size) => format!("size of volume {name} set to {}", amount(Resource::Storage, size.0)),
            Self::Values => "values changed".to_owned(),
            Self::Hostnames => "hostnames changed".to_owned(),
            Self::Constraints => "constraints changed".to_owned(),
            Self::Priority(priority) => format!("priority set to {priority}"),
            Self::DeletionProtection(is_on) => format!("deletion protection switched {}", if *is_on { "on" } else { "off" }),
            Self::Deadline => "deadline changed".to_owned(),
            Self::Sleep => "idle time before sleep changed".to_owned(),
            Self::Labels => "labels changed".to_owned(),
        }
    }
}
