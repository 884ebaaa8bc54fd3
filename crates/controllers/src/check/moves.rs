//! Moves a tenant of the placement service to another cluster, and back.

use roadstead_api::v1;
use roadstead_api::v1::control_migration_request::Action;
use roadstead_client::{ErrorKind, request_id, send};
use serde_json::Value;

use super::finding::{Finding, Verdict};
use super::run::{Run, text, until};
use super::sample::WEB;

const CHECK: &str = "move";

impl Run {
    pub(super) async fn move_and_return(&self, earlier: &[Finding]) -> Finding {
        let Some(other) = &self.options.move_to else { return Finding::skipped(CHECK, "needs --move-to") };
        let is_needed = |check: &str| ["agent", "movers", "relay", "storage", "files"].iter().any(|start| check.starts_with(start));
        if let Some(failed) = earlier.iter().find(|it| it.result == Verdict::Failed && is_needed(&it.check)) {
            return Finding::needs(CHECK, &failed.check);
        }
        if self.cluster.spec.as_ref().is_some_and(|spec| spec.cordoned || spec.draining) {
            let remedy = "uncordon it. To keep other tenants out, first give it a taint, which the check's tenant tolerates";
            return Finding::failed(CHECK, "the cluster is cordoned, so no tenant can be placed in it", remedy);
        }
        let with = if self.volumes.is_empty() { "without volumes" } else { "with its data" };
        match self.travel(other).await {
            Ok(()) => Finding::passed(CHECK, format!("a tenant moved to {other} and back, {with}")),
            Err(why) => Finding::failed(CHECK, why, &format!("run `roadstead check {other}`, and see docs/guides/prepare-moves.md")),
        }
    }

    async fn travel(&self, other: &str) -> Result<(), String> {
        let (home, within) = (self.site.cluster.as_str(), self.options.within);
        // The tenant of the earlier checks has the same name.
        until(within, || self.remove_from_service(&self.name)).await?;
        self.put_class(&self.moving_class()?).await.map_err(text)?;
        let mut spec = self.pinned_spec();
        let namespace = self.start(&spec).await?;
        spec["constraints"]["cluster"] = Value::Null;
        self.update(&spec).await?;
        let request =
            v1::MoveTenantRequest { request_id: request_id(), name: self.name.clone(), to: other.to_owned(), ..Default::default() };
        send!(self.service, "move the tenant", migration, move_tenant, request).map_err(text)?;
        self.arrive(other).await?;
        self.control(Action::Back).await?;
        self.arrive(home).await?;
        let written = self.outcome(&namespace, WEB).await?;
        let mut visited: Vec<&str> = written.split_whitespace().collect();
        visited.dedup();
        if self.volumes.is_empty() || visited == [home, other, home] {
            return Ok(());
        }
        Err(format!("data was lost: after the return, the volumes have only the writes of these stays: {}", visited.join(", ")))
    }

    /// Waits until the tenant is ready in `target`. Each stage is a step with its own time limit.
    async fn arrive(&self, target: &str) -> Result<(), String> {
        (self.options.progress)(&format!("  moving a tenant to {target}"));
        let mut seen = Vec::new();
        while !seen.contains(&v1::MigrationStage::Soak) {
            let stage = until(self.options.within, || self.next_stage(target, &seen)).await?;
            seen.push(match stage {
                Some(stage) => stage,
                None => {
                    return Err(format!(
                        "the move to {target} was aborted, or replaced by a drain or plan; the last events: {}",
                        self.last_events().await?
                    ));
                }
            });
        }
        Ok(())
    }

    /// A stage that is not in `seen`; `None` if the move was aborted.
    async fn next_stage(&self, target: &str, seen: &[v1::MigrationStage]) -> Result<Option<v1::MigrationStage>, String> {
        let request = v1::GetMigrationRequest { name: self.name.clone() };
        let migration = match send!(self.service, "read the move", migration, get_migration, request) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            answer => answer.map_err(text)?.migration.unwrap_or_default(),
        };
        let stage = migration.stage();
        if migration.target != target || stage == v1::MigrationStage::RollBack {
            return Ok(None);
        }
        if !seen.contains(&stage) {
            return Ok(Some(stage));
        }
        if stage == v1::MigrationStage::PreCopy && migration.verified_round.is_some() {
            // The limits for stops protect customers, and this tenant has none. The move may have gone on meanwhile.
            let _refused = self.control(Action::Switch).await;
        }
        let why = migration.troubles.first().map_or(&migration.waits_for, |trouble| &trouble.why);
        Err(format!("the move to {target} stays in {stage:?}: {why}"))
    }

    async fn control(&self, action: Action) -> Result<(), String> {
        let request =
            v1::ControlMigrationRequest { request_id: request_id(), name: self.name.clone(), action: action.into(), i_know: false };
        send!(self.service, "control the move", migration, control_migration, request).map(drop).map_err(text)
    }

    async fn last_events(&self) -> Result<String, String> {
        let request = v1::ListTenantEventsRequest { name: self.name.clone() };
        let events = send!(self.service, "list the tenant's events", placement, list_tenant_events, request).map_err(text)?.events;
        Ok(events[events.len().saturating_sub(3)..].iter().map(|event| event.message.as_str()).collect::<Vec<_>>().join("; "))
    }
}
