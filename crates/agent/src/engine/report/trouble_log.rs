//! Logs when a tenant's trouble begins, changes or ends. A trouble that is reported again without a change is not logged again.

use std::collections::BTreeMap;

use roadstead_core::model::{Name, TenantId, TroubleKind};
use tracing::{info, warn};

/// The kind of the trouble, and its reason.
pub(super) type Trouble = (TroubleKind, String);

/// A change of a tenant's trouble.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    /// The trouble has begun or changed.
    Now(Trouble),
    Over,
}

/// The troubles that were logged and have not ended.
#[derive(Debug, Default)]
pub(super) struct TroubleLog(BTreeMap<TenantId, Trouble>);

impl TroubleLog {
    /// Logs which of these troubles have begun, changed or ended. Forgets tenants that the intent no longer names.
    pub(super) fn update<'a, 'b>(
        &mut self,
        troubles: impl Iterator<Item = (TenantId, Option<&'a Trouble>)>,
        name_of: impl Fn(TenantId) -> Option<&'b Name>,
    ) {
        self.0.retain(|id, _| name_of(*id).is_some());
        for (id, trouble) in troubles {
            let Some(name) = name_of(id) else { continue };
            if let Some(change) = self.change(id, trouble) {
                log(name.as_str(), id, &change);
            }
        }
    }

    fn change(&mut self, id: TenantId, now: Option<&Trouble>) -> Option<Change> {
        match now {
            Some(trouble) if self.0.get(&id) == Some(trouble) => None,
            Some(trouble) => {
                self.0.insert(id, trouble.clone());
                Some(Change::Now(trouble.clone()))
            }
            None => self.0.remove(&id).map(|_| Change::Over),
        }
    }
}

/// A waiting tenant often becomes ready without an operator, so `Waits` is not logged as a warning.
fn log(name: &str, id: TenantId, change: &Change) {
    match change {
        Change::Now((TroubleKind::Waits, why)) => info!(tenant = name, %id, why, "a tenant waits"),
        Change::Now((kind, why)) => warn!(tenant = name, %id, ?kind, why, "a tenant is in trouble"),
        Change::Over => info!(tenant = name, %id, "a tenant's trouble is over"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_logged_only_when_it_begins_changes_or_ends() {
        let (id, mut troubles) = (TenantId(7), TroubleLog::default());
        let blocked = |why: &str| (TroubleKind::Blocked, why.to_owned());
        assert_eq!(troubles.change(id, None), None, "the tenant had no trouble before");
        assert_eq!(troubles.change(id, Some(&blocked("quota"))), Some(Change::Now(blocked("quota"))));
        assert_eq!(troubles.change(id, Some(&blocked("quota"))), None);
        assert_eq!(troubles.change(id, Some(&blocked("taken"))), Some(Change::Now(blocked("taken"))));
        assert_eq!(troubles.change(TenantId(8), None), None, "the trouble of one tenant does not affect another tenant");
        assert_eq!(troubles.change(id, None), Some(Change::Over));
        assert_eq!(troubles.change(id, None), None);
        assert_eq!(troubles.change(id, Some(&blocked("quota"))), Some(Change::Now(blocked("quota"))));
        troubles.update(std::iter::empty(), |_| None);
        assert_eq!(troubles.change(id, None), None, "the trouble of a tenant that the intent no longer names is forgotten");
    }
}
