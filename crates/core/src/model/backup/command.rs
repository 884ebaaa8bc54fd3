//! Requests and reports about backups, and what an agent is told.

use serde::{Deserialize, Serialize};

use super::{BackupPolicy, Backups, News, Point, StoreSpec};
use crate::model::secret::{PublicKey, Sealed};
use crate::model::{Epoch, Name, Revision, TenantId};

/// A request, which is also its command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupCommand {
    PutStore {
        spec: StoreSpec,
        expected: Option<Revision>,
    },
    DeleteStore(Name),
    /// Back the tenant with this name up now.
    Request(Name),
    Restore(Name, Point),
    AbortRestore(Name),
    /// Give a tenant's cluster the password that the caller has derived with the recovery key.
    Unlock(Name, Sealed),
    Report(BackupReport),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    pub cluster: Name,
    /// UID of the cluster.
    pub uid: String,
    pub news: Vec<(TenantId, Epoch, News)>,
}

/// It changes with every backup, and affects none of the tenant's objects. So it is no part of the tenant's intent, nor of its generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupIntent {
    pub record: Backups,
    /// The store of the policy. During a restore and without a policy, that of the repository.
    pub store: StoreSpec,
    /// `None` if this cluster makes no backups at present.
    pub policy: Option<BackupPolicy>,
    /// For [`Point::revision`].
    pub revision: Revision,
    /// The keys of the tenant's clusters that lack the password.
    pub locked_out: Vec<PublicKey>,
}
