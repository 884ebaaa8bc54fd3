//! Creates a tenant from the backup of another one. It waits like a tenant of a lost cluster, and gets its own repository after its restore.

use super::applier::{Applier, CommandResult};
use crate::model::TenantId;
use crate::model::backup::{Backups, Extras, NewTenant, Origin, Repository, RestoreStage, Source};
use crate::model::secret::StoredSecret;
use crate::rules::backup::check_new_tenant;
use crate::rules::find_tenant;

impl Applier<'_> {
    pub(super) fn create_from_backup(&mut self, new: &NewTenant) -> CommandResult {
        let spec = check_new_tenant(self.state, new)?;
        let (origin, repository, secrets) = match new.source.clone() {
            Source::Repository { store, name, secrets } => (Origin::Gone, Some(Repository { store, name, copies: Vec::new() }), secrets),
            Source::Tenant(name) => {
                let id = find_tenant(self.state, &name)?.id;
                let given = self.state.secrets_of(id).into_iter().flat_map(|secrets| &secrets.given);
                let repository = self.state.backups_of(id).and_then(|backups| backups.repository.clone());
                (Origin::CloneOf(id), repository, given.map(|(name, secret)| (name.clone(), secret.keys.clone())).collect())
            }
        };
        self.create_tenant(&spec, &Err(Vec::new()))?;
        let (id, version, time) = (find_tenant(self.state, &spec.name)?.id, self.revision(), self.time());
        let (extras, since) = (Extras { origin: Some(origin), ..Extras::default() }, self.state.wall_clock(time));
        self.state.records.backups.insert(id, Backups { extras, since, repository, ..Backups::default() });
        for (name, keys) in secrets {
            self.change_secrets(id, |secrets| _ = secrets.given.insert(name, StoredSecret { version, time, keys, copies: Vec::new() }));
        }
        if let Origin::CloneOf(original) = origin {
            let clones = self.state.unfinished_clones(original).chain([id]).collect();
            self.change_backups(original, |backups| backups.extras.clones = clones);
        }
        self.begin_restore(id, new.point.clone(), RestoreStage::Write);
        Ok(self.done())
    }

    /// Lets the original's agent know that a clone has a cluster, which may need the password.
    pub(super) fn announce_original(&mut self, id: TenantId) {
        if let Some(Origin::CloneOf(original)) = self.state.backups_of(id).and_then(|backups| backups.extras.origin) {
            self.change_backups(original, |_| {});
        }
    }

    /// Gives the unfinished clones of a tenant the copies of its password.
    pub(super) fn pass_password_on(&mut self, id: TenantId) {
        let Some(original) = self.state.backups_of(id).and_then(|backups| backups.repository.clone()) else { return };
        for clone in self.state.unfinished_clones(id).collect::<Vec<_>>() {
            self.change_backups(clone, |backups| {
                backups.repository.iter_mut().filter(|it| it.name == original.name).for_each(|it| it.clone_from(&original));
            });
        }
    }

    /// Ends the use of the other tenant's repository.
    pub(super) fn leave_origin(&mut self, id: TenantId) {
        let Some(origin) = self.state.backups_of(id).and_then(|backups| backups.extras.origin) else { return };
        if origin == Origin::Gone {
            self.remember_repository(id);
        }
        let now = self.state.wall_clock(self.time());
        self.change_backups(id, |it| (it.extras.origin, it.repository, it.newest, it.since) = (None, None, None, now));
    }
}
