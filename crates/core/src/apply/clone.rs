//! Creates a tenant from the backup of another one. It waits like a tenant of a lost cluster, and gets its own repository after its restore.

use super::applier::{Applier, CommandResult};
use crate::model::backup::{Backups, Extras, NewTenant, Origin, Point, Repository, RestoreStage, Source};
use crate::model::secret::StoredSecret;
use crate::model::{FeatureLevel, Name, TenantId};
use crate::rules::backup::{check_new_tenant, continuation};
use crate::rules::find_tenant;

impl Applier<'_> {
    pub(super) fn create_from_backup(&mut self, new: &NewTenant) -> CommandResult {
        let spec = check_new_tenant(self.state, new)?;
        let (origin, repository, secrets) = match new.source.clone() {
            Source::Repository { store, name, secrets } | Source::RepositoryV2 { store, name, secrets, .. } => {
                (Origin::Gone, Some(Repository { store, name, copies: Vec::new() }), secrets)
            }
            Source::Tenant(name) | Source::TenantWithUid(name) => {
                let id = find_tenant(self.state, &name)?.id;
                let given = self.state.secrets_of(id).into_iter().flat_map(|secrets| &secrets.given);
                let repository = self.state.backups_of(id).and_then(|backups| backups.repository.clone());
                (Origin::CloneOf(id), repository, given.map(|(name, secret)| (name.clone(), secret.keys.clone())).collect())
            }
        };
        let (data_uid, earlier) = self.heritage(new, origin);
        self.create_tenant(&spec, &Err(Vec::new()))?;
        let (id, version, time) = (find_tenant(self.state, &spec.name)?.id, self.revision(), self.time());
        let (extras, since) = (Extras { origin: Some(origin), earlier, ..Extras::default() }, self.state.wall_clock(time));
        self.state.records.backups.insert(id, Backups { extras, since, repository, ..Backups::default() });
        data_uid.into_iter().for_each(|uid| self.state.set_data_uid(id, uid));
        if self.state.level() >= FeatureLevel::RETURNING_TENANTS {
            let original = match origin {
                Origin::CloneOf(original) => original,
                Origin::Gone => data_uid.unwrap_or(id),
            };
            self.state.join_family(id, original);
            if self.state.tenant_by_id(original).is_some_and(|it| it.phase.is_purged()) {
                self.touch_places(original);
            }
        }
        if matches!(new.source, Source::RepositoryV2 { .. }) {
            self.state.skip_uids_of_lost_fleets(since);
        }
        // A spare of a new fleet may have got this UID, and would pass it on to another owner.
        if let Some(spare) = data_uid.and_then(|uid| self.state.tenant_by_id(uid)).filter(|it| it.spec.is_spare()) {
            let _is_purged_already = self.release_tenant(&spare.spec.name, true, None);
        }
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

    /// The UID by which a new tenant's class names its data, and the locations of the inherited repositories that the tenant may read.
    fn heritage(&self, new: &NewTenant, origin: Origin) -> (Option<TenantId>, Vec<String>) {
        match (&new.source, origin) {
            (Source::RepositoryV2 { store, data_uid, inherited, .. }, _) => {
                let locations = inherited.iter().filter_map(|name| Some(self.state.backup_store(store)?.spec.location_of(name)));
                (*data_uid, locations.collect())
            }
            (source, Origin::CloneOf(original)) => {
                let record = self.state.backups_of(original).filter(|record| record.inherits(&new.point));
                let uid = matches!(source, Source::TenantWithUid(_)).then(|| self.state.data_uid_of(original).unwrap_or(original));
                (uid, record.map(|it| it.extras.earlier.clone()).unwrap_or_default())
            }
            (_, Origin::Gone) => (None, Vec::new()),
        }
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

    /// Gives a tenant a repository of its own. A tenant that has returned from a store keeps its backups, and a clone keeps none.
    pub(super) fn leave_origin(&mut self, id: TenantId) {
        let Some(origin) = self.state.backups_of(id).and_then(|backups| backups.extras.origin) else { return };
        if origin == Origin::Gone {
            self.remember_repository(id);
        }
        let now = self.state.wall_clock(self.time());
        let is_new_level = self.state.level() >= FeatureLevel::RETURNING_TENANTS;
        let inherits = origin == Origin::Gone && is_new_level;
        let heir = self.state.tenant_by_id(id).filter(|_| inherits).map(|tenant| tenant.spec.name);
        self.change_backups(id, |it| {
            let restored = it.newest.as_ref().map_or(now, |point| point.time);
            let continued = |(old, heir): (Repository, Name)| Repository { name: continuation(&old.name, restored, &heir, now), ..old };
            it.repository = it.repository.take().zip(heir).map(continued);
            it.newest = it.newest.as_ref().filter(|_| it.repository.is_some()).map(Point::as_inherited);
            (it.extras.origin, it.since) = (None, now);
            if origin != Origin::Gone && is_new_level {
                it.extras.earlier.clear();
            }
        });
    }
}
