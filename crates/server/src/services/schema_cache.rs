//! A cache of parsed schemas of classes, so that a placement does not parse the schema of its class again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use roadstead_class::Schema;
use roadstead_core::model::{Name, TenantSpec};

/// The most schemas that are cached.
const MAX_SCHEMAS: usize = 1024;

/// Schemas by class name and version. A change of any class empties the cache.
#[derive(Debug, Default)]
pub(super) struct SchemaCache {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The value of [`crate::watch::history::History::classes_version`] that the schemas belong to.
    classes_version: u64,
    schemas: HashMap<(Name, String), Arc<Schema>>,
}

impl SchemaCache {
    /// The schema of the class version that a tenant names.
    pub(super) fn get(&self, spec: &TenantSpec, classes_version: u64) -> Option<Arc<Schema>> {
        let mut inner = self.lock();
        if inner.classes_version != classes_version {
            *inner = Inner { classes_version, schemas: HashMap::new() };
        }
        inner.schemas.get(&(spec.class.clone(), spec.version.clone())).cloned()
    }

    /// Caches a schema that was read at `classes_version`, unless classes have changed since or the cache is full.
    pub(super) fn insert(&self, spec: &TenantSpec, classes_version: u64, schema: &Arc<Schema>) {
        let mut inner = self.lock();
        if inner.classes_version == classes_version && inner.schemas.len() < MAX_SCHEMAS {
            inner.schemas.insert((spec.class.clone(), spec.version.clone()), Arc::clone(schema));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
