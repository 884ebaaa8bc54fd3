//! Commands about backup stores and backups.

use super::applier::{Applier, CommandResult};
use crate::model::backup::{BackupCommand, Backups, News, RestoreStage, Store};
use crate::model::secret::Sealed;
use crate::model::{ClusterId, Tenant, TenantId};
use crate::rules::backup::{check_backup, is_news};
use crate::rules::{find_cluster, find_tenant};
use crate::state::clusters_of;

impl Applier<'_> {
    pub(super) fn backup(&mut self, command: &BackupCommand) -> CommandResult {
        check_backup(self.state, command)?;
        let revision = self.revision();
        match command {
            BackupCommand::PutStore { spec, .. } => {
                self.state.records.backup_stores.insert(spec.name.clone(), Store { spec: spec.clone(), changed: revision });
                self.state.backed_up().collect::<Vec<_>>().into_iter().for_each(|id| self.change_backups(id, |_| {}));
            }
            BackupCommand::DeleteStore(name) => drop(self.state.records.backup_stores.remove(name)),
            BackupCommand::Request(name) => self.change_backups(find_tenant(self.state, name)?.id, |backups| backups.requested = revision),
            BackupCommand::Restore(name, point) => self.request_restore(&find_tenant(self.state, name)?, point),
            BackupCommand::AbortRestore(name) => {
                self.abort_restore(find_tenant(self.state, name)?.id, &format!("{} has aborted the restore", self.caller()))
            }
            BackupCommand::Unlock(name, copy) => self.add_password(find_tenant(self.state, name)?.id, copy),
            BackupCommand::Report(report) => {
                let cluster = find_cluster(self.state, &report.cluster)?;
                for piece in &report.news {
                    if is_news(self.state, cluster, piece) {
                        self.record_news(cluster, piece.0, piece.2.clone());
                    }
                }
            }
        }
        Ok(self.done())
    }

    fn record_news(&mut self, cluster: ClusterId, id: TenantId, news: News) {
        match news {
            News::Repository(new) => self.change_backups(id, |backups| (backups.repository, backups.newest) = (Some(new), None)),
            News::Key(_, copy) => self.add_password(id, &copy),
            News::Made(_, point) => {
                if self.state.restore_of(id).is_some_and(|it| it.wants_newest && it.stage == RestoreStage::Write) {
                    self.write_instead(id, &point);
                }
                self.change_backups(id, |backups| (backups.newest, backups.failure) = (Some(point), None));
            }
            News::Failed(revision, why) => self.change_backups(id, |backups| backups.failure = Some((revision, why))),
            News::Stage(_, stage, result) => self.end_stage(cluster, id, stage, result),
        }
    }

    /// Also drops the copies of the clusters that the tenant has left.
    fn add_password(&mut self, id: TenantId, copy: &Sealed) {
        let keys: Vec<_> =
            self.state.tenant_by_id(id).iter().flat_map(clusters_of).filter_map(|cluster| self.state.secret_key(cluster)).collect();
        self.change_backups(id, |backups| {
            if let Some(repository) = &mut backups.repository {
                repository.copies.retain(|known| keys.contains(&known.key));
                repository.copies.push(copy.clone());
            }
        });
    }

    /// Changes a tenant's record if it has one, and lets its agents and watchers know.
    pub(super) fn change_backups(&mut self, id: TenantId, change: impl FnOnce(&mut Backups)) {
        let Some(mut backups) = self.state.backups_of(id).cloned() else { return };
        change(&mut backups);
        self.state.records.backups.insert(id, backups);
        self.state.tenant_by_id(id).into_iter().for_each(|tenant| self.announce_tenant(tenant));
    }

    pub(super) fn follow_backup_policy(&mut self, tenant: &Tenant) {
        let state = &mut *self.state;
        if state.records.backup_stores.len() > 0 && state.backups_of(tenant.id).is_none() && state.backup_policy(&tenant.spec).is_some() {
            state.records.backups.insert(tenant.id, Backups { since: state.wall_clock(state.time()), ..Backups::default() });
        }
    }
}
