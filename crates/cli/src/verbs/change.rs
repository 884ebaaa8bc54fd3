//! `delete`, `undelete`, `cordon`, `uncordon`, `allow-removals`, `forget`: commands that change named objects.

use std::collections::BTreeSet;
use std::time::Instant;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_documents::document::Kind;
use roadstead_documents::quantity::{Span, duration_from_wire};
use roadstead_documents::tenant::{ClassRef, timestamp_from_wire};
use roadstead_wire::cluster::orphan_warning;
use serde::Serialize;

use super::kinds::{Word, connect_for_tenants, named, of_kind, one_of_kind};
use super::plans::uncordon_warning;
use crate::apply::put::place_of;
use crate::connection::Connection;
use crate::failure::{BatchResult, Exit, Failure, LISTS_CLASSES};
use crate::output::{indented, json, out, print_note, status};

/// Arguments of `roadstead delete`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead delete tenant acme                 # keeps its volumes for a time
  roadstead delete tenant acme --purge --wait  # removes its volumes, too
  roadstead delete class/shop@3.1.0 pool/attic --dry-run")]
pub struct Delete {
    /// Kind and names, or KIND/NAME.
    #[arg(required = true, value_name = "KIND NAME", value_parser = Word, hide_possible_values = true)]
    what: Vec<String>,
    /// Remove a tenant's volumes instead of keeping them for the retention of its class.
    #[arg(long)]
    purge: bool,
    /// Delete even if this loses a volume that is being deleted, or that only the target of a move has.
    #[arg(long)]
    i_know: bool,
    /// Check whether the command would succeed, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Wait until the tenants are stopped; with --purge, until they are removed.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    /// Deletes the named objects.
    ///
    /// # Errors
    /// Some objects cannot be deleted. The message lists the reasons.
    pub async fn run(self) -> Result<(), Failure> {
        let named = named(&self.what)?;
        let client = self.connection.connect()?;
        let begun = Instant::now();
        let (mut released, mut damaged, mut all) = (Vec::new(), BTreeSet::new(), BatchResult::default());
        let mut may_undelete = true;
        for (kind, name) in named {
            // Read the tenant before the deletion, because a deleted pending tenant no longer exists.
            let before = if kind == Kind::Tenant { client.tenant(&name, false).await.ok() } else { None };
            let is_protected = before.as_ref().and_then(|tenant| tenant.spec.as_ref()).is_some_and(|spec| spec.deletion_protection);
            let mut deleted = self.one(&client, kind, &name).await;
            // The service deletes a limited client's tenant only in the revision whose owner it has checked.
            if deleted.as_ref().is_err_and(|failure| failure.exit == Exit::Conflict) {
                deleted = self.one(&client, kind, &name).await;
            }
            let deleted = deleted.map_err(|failure| match failure.exit {
                _ if is_protected => failure.hint(unprotects(&name)),
                Exit::Failed => dependents(kind, &name).into_iter().fold(failure, Failure::hint),
                Exit::Usage | Exit::NotFound | Exit::Conflict | Exit::Unavailable | Exit::Permission | Exit::Interrupted => failure,
            });
            let refused = deleted.is_err();
            all.add(deleted)?;
            if refused {
                continue;
            }
            let dry = if self.dry_run { " (dry run)" } else { "" };
            out(&format!("{}/{name} deleted{dry}\n", kind.lower()));
            if kind == Kind::Tenant {
                let before = before.unwrap_or_default();
                let retain = if self.purge { Ok(None) } else { retention(&client, &before).await };
                // Of the roles that may delete, only `client` may not read classes, and only `client` may not undelete.
                may_undelete &= !retain.as_ref().is_err_and(|failure| failure.exit == Exit::Permission);
                out(&indented(&fate_of_volumes(&name, &before, retain.ok().flatten(), self.purge, may_undelete)));
                damaged.extend(loses_volume(&before).then(|| name.clone()));
                released.push(name);
            }
        }
        all.finish()?;
        if self.wait && !self.dry_run {
            super::wait::until_released(&client, &released, self.connection.timeout.saturating_sub(begun.elapsed())).await?;
            for name in &released {
                match client.tenant(name, false).await.map_err(Failure::from) {
                    Ok(tenant) => {
                        if let Some(until) = tenant.status.and_then(|status| status.retained_until) {
                            let until = timestamp_from_wire(&until);
                            out(&if damaged.contains(name) {
                                format!("tenant/{name} is stopped; its remaining volumes are kept until {until}\n")
                            } else {
                                format!("tenant/{name} is stopped; {} it until {until}\n", restorer(name, may_undelete))
                            });
                        }
                    }
                    Err(failure) if failure.exit == Exit::NotFound => out(&format!("tenant/{name} is deleted\n")),
                    // Ignore a failed read, because the deletion has succeeded.
                    Err(_) => {}
                }
            }
        }
        Ok(())
    }

    async fn one(&self, client: &Client, kind: Kind, name: &str) -> Result<(), Failure> {
        let what = format!("delete {}/{name}", kind.lower());
        let (request_id, dry_run, owned) = (request_id(), self.dry_run, name.to_owned());
        match kind {
            Kind::Policy => {
                return Err(Failure::usage("the policy cannot be deleted").hint("to reset it, apply a policy with an empty spec"));
            }
            Kind::Window => {
                let request = v1::DeleteMaintenanceWindowRequest { request_id, name: owned, dry_run };
                send!(client, &what, fleet, delete_maintenance_window, request)?;
            }
            Kind::Pool => {
                send!(client, &what, fleet, delete_pool, v1::DeletePoolRequest { request_id, name: owned, dry_run })?;
            }
            Kind::Class => {
                let class: ClassRef = name.parse().map_err(|message: String| Failure::usage(message).hint(LISTS_CLASSES))?;
                let request = v1::DeleteClassRequest { request_id, name: class.name, version: class.version, dry_run };
                send!(client, &what, fleet, delete_class, request)?;
            }
            Kind::Cluster => {
                let request = v1::DeleteClusterRequest { request_id, name: owned, forget: false, dry_run };
                let info = client.cluster(name, false).await.ok().and_then(|cluster| cluster.status?.info);
                send!(client, &what, fleet, delete_cluster, request)?;
                if let Some(warning) = info.and_then(|info| orphan_warning(name, info.orphans)) {
                    print_note!("warning: {warning}");
                }
            }
            Kind::Tenant => {
                let (purge, i_know) = (self.purge, self.i_know);
                let request = v1::ReleaseTenantRequest { request_id, name: owned, purge, expected_revision: None, dry_run, i_know };
                send!(client, &what, placement, release_tenant, request)?;
            }
        }
        Ok(())
    }
}

/// Arguments of `roadstead undelete`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead undelete acme\n  roadstead undelete tenant acme globex --wait")]
pub struct Undelete {
    /// Tenants: NAME..., tenant NAME... or tenant/NAME...
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Wait until the tenants run again, or are stopped if they were hibernated.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Undelete {
    /// Restores deleted tenants within their retention time.
    ///
    /// # Errors
    /// Some tenants cannot be restored, or are not ready in time. The message lists the reasons.
    pub async fn run(self) -> Result<(), Failure> {
        let ((client, names), begun) = (connect_for_tenants(&self.connection, &self.names).await?, Instant::now());
        let (mut all, mut present, mut restored) = (BatchResult::default(), Vec::new(), BTreeSet::new());
        for name in names {
            if let Ok(tenant) = client.tenant(&name, false).await
                && !is_deleted(&tenant)
            {
                all.add(Ok(()))?;
                out(&format!("tenant/{name} unchanged: it is not deleted\n"));
                present.push(name);
                continue;
            }
            let request = v1::UndeleteTenantRequest { request_id: request_id(), name: name.clone() };
            let answer = send!(client, &format!("undelete tenant/{name}"), placement, undelete_tenant, request).map_err(Failure::from);
            all.add(answer.map(|answer| {
                let place = answer.tenant.and_then(|tenant| tenant.status).map(|status| place_of(&status)).unwrap_or_default();
                out(&format!("tenant/{name} restored {place}\n"));
                restored.insert(name.clone());
                present.push(name);
            }))?;
        }
        let undeleted = all.finish();
        if !self.wait {
            return undeleted;
        }
        undeleted.and(
            super::wait::until_settled_as_is(&client, &present, &restored, self.connection.timeout.saturating_sub(begun.elapsed())).await,
        )
    }
}

/// Arguments of `roadstead cordon` and `roadstead uncordon`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead cordon eu-1      # no new tenants; existing ones stay\n  roadstead uncordon eu-1")]
pub struct Cordon {
    /// Clusters: NAME..., cluster NAME... or cluster/NAME...
    #[arg(required = true, value_name = "NAME")]
    clusters: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Cordon {
    /// Cordons the clusters, or uncordons them if `cordoned` is false.
    ///
    /// # Errors
    /// Some clusters cannot be changed. The message lists the reasons.
    pub async fn run(self, cordoned: bool) -> Result<(), Failure> {
        let names = of_kind(Kind::Cluster, &self.clusters)?;
        let client = self.connection.connect()?;
        let mut all = BatchResult::default();
        for name in names {
            let (request_id, verb) = (request_id(), if cordoned { "cordon" } else { "uncordon" });
            let what = format!("{verb} cluster/{name}");
            let answer = if cordoned {
                let request = v1::CordonClusterRequest { request_id, name: name.clone() };
                send!(client, &what, fleet, cordon_cluster, request).map(|_| String::new())
            } else {
                let was_draining = client.cluster(&name, false).await.is_ok_and(|cluster| is_draining(&cluster));
                let request = v1::UncordonClusterRequest { request_id, name: name.clone() };
                let answer = send!(client, &what, fleet, uncordon_cluster, request);
                if was_draining && answer.is_ok() {
                    warn_of_departures(&client, &name).await;
                }
                answer.map(|answer| after_uncordon(was_draining, &answer.cluster.unwrap_or_default()))
            };
            if answer.is_ok() && !cordoned {
                // The cluster is uncordoned, so a failure to read the plans must not fail the command.
                let plans = client.plans(false).await.unwrap_or_default();
                plans.iter().filter_map(|plan| uncordon_warning(plan, &name)).for_each(|warning| print_note!("warning: {warning}"));
            }
            all.add(answer.map(|detail| out(&format!("cluster/{name} {verb}ed{detail}\n"))).map_err(Failure::from))?;
        }
        all.finish()
    }
}

fn is_draining(cluster: &v1::Cluster) -> bool {
    cluster.spec.as_ref().is_some_and(|spec| spec.draining)
}

/// The end of a drain does not end its migrations, and those that wait for a window may stop their tenants much later.
async fn warn_of_departures(client: &Client, cluster: &str) {
    for migration in client.migrations(cluster, false).await.unwrap_or_default() {
        if migration.source == cluster && matches!(migration.stage(), v1::MigrationStage::Reserve | v1::MigrationStage::PreCopy) {
            print_note!(
                "warning: tenant/{0} still moves to {1}; `roadstead migration abort {0}` keeps it",
                migration.tenant,
                migration.target
            );
        }
    }
}

/// What else `uncordon` has changed, and what still keeps new tenants out of the cluster.
fn after_uncordon(was_draining: bool, cluster: &v1::Cluster) -> String {
    let drain = if was_draining && !is_draining(cluster) { "; its drain has ended" } else { "" };
    match cluster.status.as_ref().filter(|status| status.state() != v1::ClusterState::Active || status.fenced || status.no_capacity) {
        Some(closed) => format!("{drain}; it still takes no new tenants, because it is {}", status::state_column(closed)),
        None => drain.to_owned(),
    }
}

/// Arguments of `roadstead allow-removals`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead describe cluster eu-1                      # waiting removals
  roadstead allow-removals eu-1 --count 12 --dry-run   # lists the next 12
  roadstead allow-removals eu-1 --count 12

An agent removes at most 5 tenants in ten minutes without approval, or 1 % of the tenants in its cluster
if that is more. Further removals wait until an operator approves them. An approval covers exactly the
tenants that the answer names, and expires after an hour.")]
#[command(override_usage = "roadstead allow-removals [OPTIONS] --count <COUNT> [cluster] <NAME>")]
pub struct AllowRemovals {
    /// Cluster: NAME, cluster NAME or cluster/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME")]
    cluster: Vec<String>,
    /// Maximum number of removals to approve, in the order in which they would be carried out.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    count: u32,
    /// List the removals, but approve none.
    #[arg(long)]
    dry_run: bool,
    /// Output format.
    #[arg(short, long, default_value = "name", value_parser = ["name", "json"])]
    output: String,
    #[command(flatten)]
    connection: Connection,
}

/// The approved removals, as JSON.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Allowed {
    cluster: String,
    tenants: Vec<String>,
    until: Option<String>,
    waiting: u32,
    dry_run: bool,
}

impl AllowRemovals {
    /// Approves waiting removals and prints the names of the tenants.
    ///
    /// # Errors
    /// The service refuses the approval, because no removal waits or the certificate's role may not approve removals.
    pub async fn run(self) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Cluster, &self.cluster)?;
        let client = self.connection.connect()?;
        let request =
            v1::AllowRemovalsRequest { request_id: request_id(), cluster: name.clone(), count: self.count, dry_run: self.dry_run };
        let answer = send!(client, &format!("allow-removals cluster/{name}"), fleet, allow_removals, request)?;
        let until = answer.until.as_ref().map(timestamp_from_wire);
        if self.output == "json" {
            let (tenants, waiting) = (answer.tenants, answer.waiting);
            out(&json(&Allowed { cluster: name, tenants, until, waiting, dry_run: self.dry_run })?);
            return Ok(());
        }
        let dry = if self.dry_run { " (dry run)" } else { "" };
        for tenant in &answer.tenants {
            out(&format!("tenant/{tenant} may be removed until {}{dry}\n", until.as_deref().unwrap_or("then")));
        }
        if answer.waiting > 0 {
            out(&format!("{} more removals wait in cluster/{name}\n", answer.waiting));
        }
        Ok(())
    }
}

/// Arguments of `roadstead forget`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead forget eu-1 --i-know   # places its tenants in other clusters")]
#[command(override_usage = "roadstead forget [OPTIONS] --i-know [cluster] <NAME>")]
pub struct Forget {
    /// Cluster that is lost for good: NAME, cluster NAME or cluster/NAME.
    #[arg(required = true, num_args = 1..=2, value_name = "NAME")]
    cluster: Vec<String>,
    /// Confirm that nothing of the cluster will ever run again.
    #[arg(long, required = true)]
    i_know: bool,
    /// Print what would happen to the cluster's tenants, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Forget {
    /// Removes the record of a cluster, and prints what happens to its tenants.
    ///
    /// # Errors
    /// The cluster does not exist, or the service refuses to forget the cluster.
    pub async fn run(self) -> Result<(), Failure> {
        let name = one_of_kind(Kind::Cluster, &self.cluster)?;
        let client = self.connection.connect()?;
        let status = client.cluster(&name, false).await?.status.unwrap_or_default();
        if status.has_agent && !status.silent {
            print_note!(
                "warning: the agent of cluster/{name} is not silent (last contact: {}), so its tenants may still run. `forget` does not \
                 stop them, and they would run in two clusters. Shut the cluster down, or use `roadstead drain {name}`, which keeps their data",
                status::contact(&status)
            );
        }
        let tenants = client.tenants(&format!("cluster = \"{name}\""), false, usize::MAX).await?;
        let (leaving, remaining): (Vec<v1::Tenant>, Vec<v1::Tenant>) = tenants.into_iter().partition(is_deleted);
        let verb = if self.dry_run { "would" } else { "will" };
        out(&fate_of_tenants(&name, verb, &remaining, leaving.len()));
        let request = v1::DeleteClusterRequest { request_id: request_id(), name: name.clone(), forget: true, dry_run: self.dry_run };
        send!(client, &format!("forget cluster/{name}"), fleet, delete_cluster, request)?;
        if self.dry_run {
            out(&format!("cluster/{name} forgotten (dry run)\n"));
            return Ok(());
        }
        out(&format!("cluster/{name} forgotten\n"));
        // Ignore a failed count, because the command has succeeded.
        if !remaining.is_empty()
            && let Ok(pending) = client.tenants("phase = PENDING", false, usize::MAX).await
        {
            let names: BTreeSet<String> = remaining.into_iter().map(|tenant| tenant.name).collect();
            let waiting = pending.iter().filter(|tenant| names.contains(&tenant.name)).count();
            out(&format!("placed in other clusters so far: {}; waiting for room: {waiting}\n", names.len() - waiting));
            if waiting > 0 {
                out("\nNext: roadstead get tenants --phase pending    # `roadstead explain NAME` shows why each waits\n");
            }
        }
        Ok(())
    }
}

/// An object cannot be deleted while other objects use it. Returns a hint with the command that lists these other objects.
fn dependents(kind: Kind, name: &str) -> Option<String> {
    match kind {
        Kind::Pool => Some("`roadstead get clusters` lists the clusters with their pools".to_owned()),
        Kind::Class => Some(format!("`roadstead get tenants --class {name}` lists the tenants")),
        Kind::Cluster => Some(format!(
            "`roadstead get tenants --cluster {name}` lists the tenants, and `roadstead get migrations` those with old or new volumes there; \
             `roadstead drain {name}` moves the tenants away"
        )),
        Kind::Policy | Kind::Window | Kind::Tenant => None,
    }
}

/// How to switch off a tenant's deletion protection.
fn unprotects(name: &str) -> String {
    format!(
        "`roadstead get tenant {name} -o yaml > {name}.yaml`, remove `deletionProtection: true` from the file, then `roadstead apply -f \
         {name}.yaml`"
    )
}

/// The retention time of a tenant's class. Fails if the certificate may not read classes.
async fn retention(client: &Client, tenant: &v1::Tenant) -> Result<Option<Span>, Failure> {
    let Some(spec) = &tenant.spec else { return Ok(None) };
    let class = client.class(&spec.class, &spec.version, false).await?;
    Ok(class.retain.as_ref().map(duration_from_wire))
}

/// The beginning of a sentence about how a deleted tenant is restored.
fn restorer(name: &str, may_undelete: bool) -> String {
    if may_undelete { format!("`roadstead undelete {name}` restores") } else { "an operator can restore".to_owned() }
}

/// What happens to the volumes of a deleted tenant, and until when the tenant can be restored.
fn fate_of_volumes(name: &str, before: &v1::Tenant, retain: Option<Span>, purge: bool, may_undelete: bool) -> String {
    let status = before.status.clone().unwrap_or_default();
    let back = format!("until then, {} the tenant", restorer(name, may_undelete));
    match (status.phase(), status.retained_until, retain) {
        (v1::Phase::Pending, _, _) => "the tenant was in no cluster and had no volumes; it cannot be restored".to_owned(),
        _ if status::is_purged(before) => "its volumes are being removed already; the tenant cannot be restored".to_owned(),
        _ if purge => "its volumes are removed as soon as the tenant is stopped; the tenant cannot be restored".to_owned(),
        (_, _, retain) if loses_volume(before) => {
            let time = retain.map_or_else(|| "the retention of its class".to_owned(), |retain| retain.to_string());
            format!("the volume that is being deleted is lost, and the tenant cannot run without it; its other volumes are kept for {time}")
        }
        (v1::Phase::Retained, Some(until), _) => format!("its volumes are kept until {}; {back}", timestamp_from_wire(&until)),
        (_, _, Some(Span(0))) => {
            "its volumes are removed as soon as the tenant is stopped, because its class has no retention; the tenant cannot be restored"
                .to_owned()
        }
        (_, _, Some(retain)) => format!("its volumes are kept for {retain} after it is stopped; {back}"),
        (_, _, None) => format!("its volumes are kept for the retention of its class after it is stopped; {back}"),
    }
}

/// Whether a tenant loses a volume when it is stopped, because the volume is being deleted.
fn loses_volume(tenant: &v1::Tenant) -> bool {
    tenant.status.as_ref().and_then(|status| status.trouble.as_ref()).is_some_and(|trouble| trouble.stop_loses_volume)
}

/// Whether a tenant is deleted. If its cluster is forgotten, a deleted tenant is removed for good.
fn is_deleted(tenant: &v1::Tenant) -> bool {
    match tenant.status.clone().unwrap_or_default().phase() {
        v1::Phase::Releasing | v1::Phase::Retained | v1::Phase::Purging => true,
        v1::Phase::Unspecified | v1::Phase::Pending | v1::Phase::Placed | v1::Phase::Running => false,
    }
}

/// Whether a tenant has volumes in another cluster: an old copy, or the other side of a migration.
fn has_other_copy(tenant: &v1::Tenant, cluster: &str) -> bool {
    let has_copy = |status: &v1::TenantStatus| status.old_copies.iter().any(|copy| copy.cluster != cluster && !copy.deleting);
    tenant.status.as_ref().is_some_and(|status| status.r#move.is_some() || has_copy(status))
}

/// Whether a tenant runs in another cluster, or should run there.
fn is_elsewhere(tenant: &v1::Tenant, cluster: &str) -> bool {
    tenant.status.as_ref().and_then(|status| status.binding.as_ref()).is_some_and(|binding| binding.cluster != cluster)
}

/// What happens to the tenants of a cluster that is forgotten.
fn fate_of_tenants(cluster: &str, verb: &str, remaining: &[v1::Tenant], deleted: usize) -> String {
    let tenants = |count: usize| if count == 1 { "1 tenant".to_owned() } else { format!("{count} tenants") };
    if remaining.len() + deleted == 0 {
        return format!("cluster/{cluster} has no tenants\n");
    }
    let mut text = format!("cluster/{cluster} has {}\n", tenants(remaining.len() + deleted));
    let (elsewhere, here): (Vec<_>, Vec<_>) = remaining.iter().partition(|tenant| is_elsewhere(tenant, cluster));
    let (with_copy, without_copy): (Vec<_>, Vec<_>) = here.into_iter().partition(|tenant| has_other_copy(tenant, cluster));
    if !elsewhere.is_empty() {
        text.push_str(&format!("  {} {verb} stay in other clusters, and lose only a copy\n", tenants(elsewhere.len())));
    }
    if !with_copy.is_empty() {
        let count = tenants(with_copy.len());
        text.push_str(&format!("  {count} {verb} start with an older copy in another cluster, and lose what was written since\n"));
        text.push_str(&format!("    if no copy is complete, the volumes {verb} be empty\n"));
    }
    if !without_copy.is_empty() {
        let count = tenants(without_copy.len());
        text.push_str(&format!("  {count} {verb} be placed in other clusters as soon as there is room, and start with empty volumes\n"));
    }
    if deleted > 0 {
        let are = if deleted == 1 { "is" } else { "are" };
        text.push_str(&format!("  {} that {are} already deleted {verb} be removed for good and cannot be restored\n", tenants(deleted)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(phase: v1::Phase) -> v1::Tenant {
        v1::Tenant { status: Some(v1::TenantStatus { phase: phase.into(), ..v1::TenantStatus::default() }), ..v1::Tenant::default() }
    }

    #[test]
    fn forget_announces_empty_volumes_only_for_tenants_without_another_copy() {
        let mut moved = tenant(v1::Phase::Running);
        moved.status.get_or_insert_default().old_copies.push(v1::OldCopy { cluster: "eu-2".to_owned(), ..v1::OldCopy::default() });
        let text = fate_of_tenants("eu-1", "will", &[moved], 0);
        assert!(text.contains("1 tenant will start with an older copy") && !text.contains("with empty volumes"), "{text}");
        assert!(fate_of_tenants("eu-1", "will", &[tenant(v1::Phase::Running)], 0).contains("start with empty volumes"));
    }

    #[test]
    fn delete_prints_until_when_a_tenant_can_be_restored() {
        let week = Some(Span(7 * 24 * 3600 * 1000));
        let text = |phase, retain, purge| fate_of_volumes("acme", &tenant(phase), retain, purge, true);
        let kept = text(v1::Phase::Running, week, false);
        assert!(kept.contains("kept for 7d") && kept.contains("`roadstead undelete acme`"), "{kept}");
        assert!(text(v1::Phase::Running, None, false).contains("for the retention of its class"));
        for lost in [text(v1::Phase::Running, week, true), text(v1::Phase::Retained, week, true), text(v1::Phase::Pending, week, false)] {
            assert!(!lost.contains("undelete") && lost.contains("cannot be restored"), "{lost}");
        }
        assert!(!text(v1::Phase::Placed, Some(Span(0)), false).contains("undelete"));
        let mut damaged = tenant(v1::Phase::Running);
        let trouble = v1::Trouble { stop_loses_volume: true, ..v1::Trouble::default() };
        damaged.status = damaged.status.map(|status| v1::TenantStatus { trouble: Some(trouble), ..status });
        let lost = fate_of_volumes("acme", &damaged, week, false, true);
        assert!(lost.contains("is lost") && !lost.contains("undelete"), "{lost}");
        let mut retained = tenant(v1::Phase::Retained);
        let until = Some(prost_types::Timestamp { seconds: 1_800_000_000, nanos: 0 });
        retained.status = retained.status.map(|status| v1::TenantStatus { retained_until: until, ..status });
        assert!(fate_of_volumes("acme", &retained, week, false, true).contains("kept until 2027-01-15T08:00:00Z"));
    }
}
