//! Moves a tenant of the placement service to another cluster, and back.
//!
//! The tenant never waits for a place, because room might be rented for a waiting tenant.

use roadstead_api::v1;
use roadstead_api::v1::control_migration_request::Action;
use roadstead_client::{ErrorKind, request_id, send};
use roadstead_documents::tenant::TenantSpec;
use serde_json::json;

use super::finding::{Finding, Verdict};
use super::run::{OWNER, Run, text, until};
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
        let namespace = self.place().await?;
        until(within, || self.copy_pull_secret(&namespace)).await?;
        until(within, || self.runs()).await?;
        self.outcome(&namespace, WEB).await?;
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

    /// Creates the class and the tenant. Returns the tenant's namespace.
    async fn place(&self) -> Result<String, String> {
        let class = Some(self.moving_class()?.to_wire(OWNER));
        let request = v1::PutClassRequest { request_id: request_id(), class, dry_run: false, skip_newest: true, from_backup: false };
        send!(self.service, "create the class", fleet, put_class, request).map_err(text)?;
        let spec = |cluster: Option<&str>| {
            let constraints = json!({"cluster": cluster, "tolerations": [{}]});
            let spec = json!({"owner": OWNER, "class": format!("{OWNER}@{}", self.id), "constraints": constraints});
            serde_json::from_value::<TenantSpec>(spec).map(|spec| Some(v1::TenantSpec::from(&spec))).map_err(text)
        };
        let (name, pinned, free) = (self.name.clone(), spec(Some(&self.site.cluster))?, spec(None)?);
        let request =
            v1::PlaceTenantRequest { request_id: request_id(), name: name.clone(), spec: pinned, wait: Some(false), dry_run: false };
        send!(self.service, "place the tenant", placement, place_tenant, request).map_err(text)?;
        let request = v1::UpdateTenantRequest { request_id: request_id(), name, spec: free, ..Default::default() };
        send!(self.service, "let the tenant leave its cluster", placement, update_tenant, request).map_err(text)?;
        let uid = self.service.tenant(&self.name, false).await.map_err(text)?.uid;
        Ok(format!("{}-{uid}", self.name))
    }

    async fn runs(&self) -> Result<(), String> {
        let status = self.service.tenant(&self.name, false).await.map_err(text)?.status.unwrap_or_default();
        if status.phase() == v1::Phase::Running {
            return Ok(());
        }
        Err(format!("the agent has not started the tenant: {}", status.trouble.map_or(status.reason, |trouble| trouble.why)))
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
