//! Gives each tenant's new cluster the password of its backups, and follows the restores.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_core::model::Revision;
use roadstead_core::model::StayCause;
use roadstead_wire::values::revision;

use super::keys::{KeyFiles, Keys};
use super::restoring::{check, is_open};
use super::tenant::{READ_EVERY, status_of};
use crate::failure::{BatchResult, Failure};
use crate::output::backups::phrase;
use crate::output::{print_note, status};
use crate::verbs::settling::{MANY, read_tenants, until_settled};
use crate::verbs::waiting::Waiting;

const NEEDS_PLACE: &str = "add the clusters that it needs, or apply it with other constraints; then run this command again";

pub(in crate::verbs) struct Recovery {
    keys: Keys,
    /// The failover that begins the restores, and its revision. Restores that have ended before are not the plan's.
    plan: Option<(String, Revision)>,
    /// The tenants with a backup whose outcome is open.
    open: BTreeSet<String>,
    /// The tenants that have arrived since the plan was made, or have left with an earlier plan. The plan's outcome leaves them out.
    unlisted: BTreeSet<String>,
    /// The tenants whose restores were open at the start, as after an earlier plan.
    begun: BTreeSet<String>,
    /// How many tenants are expected to get no place. They are not waited for.
    without_place: usize,
    /// The cluster of the failover. Tenants that are pinned to it get no place either.
    lost: Option<String>,
}

impl Recovery {
    pub(super) fn of_new_tenants(keys: Keys, open: BTreeSet<String>, without_place: usize) -> Self {
        Self { keys, plan: None, open, unlisted: BTreeSet::new(), begun: BTreeSet::new(), without_place, lost: None }
    }

    /// Checks that the keys open the backups of all tenants of a plan.
    pub(in crate::verbs) async fn of_failover(client: &Client, plan: &str, files: &KeyFiles) -> Result<Self, Failure> {
        let (keys, plan) = (files.open(client).await?, client.plan(plan).await?);
        let (lost, staying) = (
            plan.spec.unwrap_or_default().cluster,
            plan.staying.into_iter().filter(|it| StayCause::of(&it.why) != Some(StayCause::RunsElsewhere)),
        );
        let listed: BTreeSet<_> = plan.moves.into_iter().map(|it| it.tenant).chain(staying.map(|it| it.tenant)).collect();
        let is_restored = |tenant: &v1::Tenant| {
            let (backups, binding) = (status_of(tenant), tenant.status.as_ref().and_then(|it| it.binding.as_ref()));
            let is_restoring = backups.restore.as_ref().is_some_and(is_open);
            let is_of_lost = binding.is_some_and(|it| it.cluster == lost) || is_restoring && backups.lost_in.contains(&lost);
            (listed.contains(&tenant.name) || is_of_lost)
                && (backups.newest.is_some() || is_restoring)
                && status::deletion(tenant).is_none()
        };
        let tenants = client.tenants_wanted("", false, usize::MAX, is_restored).await?;
        let begun = tenants.iter().filter(|it| status_of(it).restore.as_ref().is_some_and(is_open)).map(|it| it.name.clone()).collect();
        let open: BTreeSet<_> = tenants.into_iter().map(|it| keys.password(&it).map(|_| it.name)).collect::<Result<_, _>>()?;
        let plan = Some((plan.name, plan.revision.as_ref().and_then(revision).unwrap_or_default()));
        Ok(Self { keys, plan, unlisted: &open - &listed, open, begun, without_place: 0, lost: Some(lost) })
    }

    /// Waits until the plan has ended, and each restore has ended or failed. Returns the restored tenants.
    pub(in crate::verbs) async fn follow(
        mut self,
        client: &Client,
        all: &mut BatchResult,
        waiting: Waiting,
    ) -> Result<Vec<String>, Failure> {
        let (mut restored, mut printed, mut blocked) = (Vec::new(), String::new(), BTreeSet::new());
        let planned_at = self.plan.as_ref().map(|(_, revision)| *revision);
        loop {
            let state = match &self.plan {
                Some((plan, _)) => client.plan(plan).await?.status.unwrap_or_default().state(),
                None => v1::PlanState::Done,
            };
            let (has_ended, mut unplaced) = (matches!(state, v1::PlanState::Done | v1::PlanState::Aborted), Vec::new());
            let mut tenants = read_tenants(client, &self.open).await?;
            // The first tenants with a password take all turns of their agent.
            tenants.sort_by_key(|(_, tenant)| Reverse(tenant.as_ref().and_then(|it| it.spec.as_ref()).map(|spec| spec.priority)));
            let is_placed = |tenant: &v1::Tenant| tenant.status.as_ref().is_some_and(|it| it.binding.is_some());
            let existing = || tenants.iter().filter_map(|(_, tenant)| tenant.as_ref());
            let is_pinned = |tenant: &v1::Tenant| {
                tenant.spec.iter().flat_map(|spec| &spec.constraints).any(|only| self.lost.as_ref() == Some(&only.cluster))
            };
            let awaits_places = existing().filter(|it| !is_placed(it) && !is_pinned(it)).count() > self.without_place;
            // Agents try again, so an error counts only when no other restore is at work.
            let mut restores = existing().filter(|it| awaits_places || is_placed(it)).filter_map(|it| status_of(it).restore);
            let is_at_work = restores.any(|restore| is_open(&restore) && restore.error.is_empty());
            for (name, tenant) in tenants {
                let Some(tenant) = tenant else {
                    self.open.remove(&name);
                    all.add(Err(Failure::failed(format!("tenant/{name} was purged before its restore ended"))))?;
                    continue;
                };
                self.keys.unlock(client, &tenant).await?;
                let is_followed = |it: &v1::Restore| it.id.as_ref().and_then(revision) > planned_at || self.begun.contains(&name);
                let restore = status_of(&tenant).restore.filter(is_followed).unwrap_or_default();
                let status = tenant.status.unwrap_or_default();
                unplaced.extend(status.binding.is_none().then(|| name.clone()));
                if let Some(trouble) = status.trouble.filter(|it| it.kind() == v1::trouble::Kind::Blocked && is_open(&restore))
                    && blocked.insert(name.clone())
                {
                    print_note!("tenant/{name} is blocked: {}", trouble.why);
                }
                if status.binding.is_none() && !awaits_places && !is_at_work {
                    all.add(Err(Failure::failed(format!("tenant/{name} waits: {}", status.reason)).hint(NEEDS_PLACE)))?;
                    self.open.remove(&name);
                } else if has_ended && !(is_open(&restore) && is_at_work) {
                    all.add(check(&name, &restore))?;
                    if let Some(backup) = restore.backup.as_ref().filter(|_| restore.stage() == v1::RestoreStage::Done) {
                        print_note!("tenant/{name} was restored from {}", phrase(backup));
                        restored.push(name.clone());
                    } else if restore.id.is_none() {
                        let cluster = status.binding.map_or_else(|| "no cluster".to_owned(), |binding| binding.cluster);
                        print_note!(
                            "tenant/{name} uses its volumes in {cluster} instead of a backup; the plan says whether it has lost writes"
                        );
                    }
                    self.open.remove(&name);
                }
            }
            if self.open.is_empty() {
                let unlisted = Vec::from_iter(restored.iter().filter(|name| self.unlisted.contains(*name)).cloned());
                if !unlisted.is_empty() {
                    all.add(until_settled(client, &unlisted, &self.unlisted, waiting).await)?;
                }
                return Ok(restored);
            }
            let explain = |first| format!(", of which {} wait for room (see `roadstead explain {first}`)", unplaced.len());
            let without_room = unplaced.first().map(explain).unwrap_or_default();
            let state = format!("tenants to restore: {}{without_room}", self.open.len());
            waiting.check(&state, "run this command again: tenants that get a place later need the recovery key")?;
            if state != printed {
                print_note!("{state}");
                printed = state;
            }
            // Reading many tenants is expensive, and urgent only while the plan gives them places that need passwords.
            let factor = if has_ended && self.open.len() > MANY { 4 } else { 1 };
            tokio::time::sleep(READ_EVERY * factor).await;
        }
    }
}
