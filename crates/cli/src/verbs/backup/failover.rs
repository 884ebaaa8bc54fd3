//! `plan apply --restore`: gives each tenant's new cluster the password of its backups, and follows the restores.

use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_core::model::Revision;
use roadstead_wire::values::revision;

use super::keys::{KeyFiles, Keys};
use super::restoring::{check, is_open};
use super::{READ_EVERY, status_of};
use crate::failure::{BatchResult, Failure};
use crate::output::backups::phrase;
use crate::output::{print_note, status};
use crate::verbs::settling::read_tenants;
use crate::verbs::waiting::Waiting;

pub(in crate::verbs) struct Recovery {
    keys: Keys,
    plan: String,
    /// Restores from before this revision are not the plan's.
    planned_at: Option<Revision>,
    /// The tenants with a backup whose outcome is open.
    open: BTreeSet<String>,
}

impl Recovery {
    /// Checks that the keys open the backups of all tenants of a plan.
    pub(in crate::verbs) async fn prepare(client: &Client, plan: &str, files: &KeyFiles) -> Result<Self, Failure> {
        let (keys, plan, mut open) = (files.open(client).await?, client.plan(plan).await?, BTreeSet::new());
        let names = plan.moves.into_iter().map(|it| it.tenant).chain(plan.staying.into_iter().map(|it| it.tenant)).collect();
        for tenant in read_tenants(client, &names).await?.into_iter().filter_map(|(_, tenant)| tenant) {
            if status_of(&tenant).newest.is_some() && status::deletion(&tenant).is_none() {
                keys.password(&tenant)?;
                open.insert(tenant.name);
            }
        }
        Ok(Self { keys, planned_at: plan.revision.as_ref().and_then(revision), plan: plan.name, open })
    }

    /// Returns when the plan has ended, and each restore has ended or failed.
    pub(in crate::verbs) async fn follow(mut self, client: &Client, waiting: Waiting) -> Result<(), Failure> {
        let (mut all, mut printed, mut blocked) = (BatchResult::default(), String::new(), BTreeSet::new());
        loop {
            let state = client.plan(&self.plan).await?.status.unwrap_or_default().state();
            let (has_ended, mut unplaced) = (matches!(state, v1::PlanState::Done | v1::PlanState::Aborted), 0);
            for (name, tenant) in read_tenants(client, &self.open).await? {
                let tenant = tenant.unwrap_or_default();
                self.keys.unlock(client, &tenant).await?;
                let restore =
                    status_of(&tenant).restore.filter(|it| it.id.as_ref().and_then(revision) > self.planned_at).unwrap_or_default();
                let status = tenant.status.unwrap_or_default();
                unplaced += usize::from(status.binding.is_none());
                if let Some(trouble) = status.trouble.filter(|it| it.kind() == v1::trouble::Kind::Blocked && is_open(&restore))
                    && blocked.insert(name.clone())
                {
                    print_note!("tenant/{name} is blocked: {}", trouble.why);
                }
                if has_ended && !(is_open(&restore) && restore.error.is_empty()) {
                    all.add(check(&name, &restore))?;
                    if let Some(backup) = restore.backup.as_ref().filter(|_| restore.stage() == v1::RestoreStage::Done) {
                        print_note!("tenant/{name} was restored from {}", phrase(backup));
                    } else if restore.id.is_none() {
                        print_note!("tenant/{name} got no backup: `roadstead events {name}` shows with which copy it goes on");
                    }
                    self.open.remove(&name);
                }
            }
            if self.open.is_empty() {
                return all.finish();
            }
            let state = format!("tenants to restore: {}, of which {unplaced} wait for room", self.open.len());
            waiting.check(&state, "run this command again: tenants that get a place later need the recovery key")?;
            if state != printed {
                print_note!("{state}");
                printed = state;
            }
            tokio::time::sleep(READ_EVERY).await;
        }
    }
}
