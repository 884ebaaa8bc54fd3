//! `status`: the health of the fleet on one screen, and the next step for each finding.

use std::collections::BTreeMap;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::leader::LeaderLookup;
use roadstead_client::{Client, send};
use roadstead_documents::document::API_VERSION;
use serde::Serialize;

use super::rollout;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Report;
use crate::output::{Paint, backups, colour, paint, status};

/// The most objects that a finding names in the text.
const MAX_NAMED: usize = 3;
/// The most tenants that are read for each finding.
const MAX_TENANTS: usize = 1000;

/// Arguments of `roadstead status`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead status
  roadstead status -o json | jq -e .healthy   # fails if there is a finding

The exit code is 0 if the service answers, whatever the findings. At most 1000 tenants are counted for each finding.")]
pub struct Status {
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

impl Status {
    /// # Errors
    /// There is no leader, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let health = Health::of(&Fleet::read(&self.connection.connect()?).await?);
        self.output.text(&health.text());
        self.output.document(&health)
    }
}

/// What the service has answered.
#[derive(Default)]
struct Fleet {
    service: v1::GetStatusResponse,
    clusters: Vec<v1::Cluster>,
    pending: Vec<v1::Tenant>,
    in_trouble: Vec<v1::Tenant>,
    misplaced: Vec<v1::Tenant>,
    blocked_spares: Vec<v1::Tenant>,
    migrations: Vec<v1::Migration>,
    drains: Vec<v1::Drain>,
    plans: Vec<v1::Plan>,
    rollouts: Vec<v1::Rollout>,
    backups: v1::ListBackupStoresResponse,
}

impl Fleet {
    async fn read(client: &Client) -> Result<Self, Failure> {
        let service = match client.look_up_leader().await? {
            LeaderLookup::Found(_, status) | LeaderLookup::Unreachable(status, _) => status,
            LeaderLookup::NotFound(_, why) => return Err(roadstead_client::Error::NoLeader(why).into()),
        };
        let tenants = |filter| client.tenants(filter, false, MAX_TENANTS);
        let (clusters, pending, in_trouble, misplaced, migrations, plans) = tokio::try_join!(
            client.clusters(false),
            tenants("phase = PENDING"),
            tenants("trouble = true"),
            tenants("misplaced = true"),
            client.migrations("", false),
            client.plans(false),
        )?;
        let rollouts = rollout::read::read_all(client, false).await?;
        // An older service lacks stores and spares.
        let backups = send!(client, "list stores", backup, list_backup_stores, v1::ListBackupStoresRequest::default()).unwrap_or_default();
        let blocked_spares = tenants("spare = true AND trouble = Blocked").await.unwrap_or_default();
        let mut drains = Vec::new();
        for cluster in clusters.iter().filter(|it| it.spec.as_ref().is_some_and(|spec| spec.draining)) {
            drains.push(super::moves::drains::read(client, &cluster.name, None).await?);
        }
        Ok(Self { service, clusters, pending, in_trouble, misplaced, blocked_spares, migrations, drains, plans, rollouts, backups })
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Health {
    api_version: &'static str,
    kind: &'static str,
    /// Whether there is no finding.
    healthy: bool,
    version: String,
    replicas: Counts,
    clusters: Counts,
    tenants: Counts,
    migrations: Counts,
    plans: Counts,
    rollouts: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_backup: Option<OldestBackup>,
    /// Tenants that have volumes and no backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    without_backup: Option<CountedTenants>,
    /// Tenants whose newest backup is `Live`.
    #[serde(skip_serializing_if = "Option::is_none")]
    with_live_backup: Option<CountedTenants>,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
struct CountedTenants {
    count: u64,
    first: Vec<String>,
}

impl CountedTenants {
    fn of(wire: Option<&v1::CountedTenants>) -> Option<Self> {
        wire.filter(|it| it.count > 0).map(|it| Self { count: it.count, first: it.first.clone() })
    }

    /// `what` follows the verb, as in `1 tenant has WHAT`.
    fn text(&self, what: &str) -> String {
        let more = if self.count > self.first.len() as u64 { ", ..." } else { "" };
        format!("{} {} {what} ({}{more})", self.count, if self.count == 1 { "tenant has" } else { "tenants have" }, self.first.join(", "))
    }
}

/// The tenant that would lose most if its cluster were lost now.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OldestBackup {
    tenant: String,
    age_seconds: i64,
}

/// A number of objects, and how many of them are in each state that occurs.
#[derive(Serialize)]
struct Counts {
    total: u64,
    states: BTreeMap<String, u64>,
}

impl Counts {
    fn of<S: Into<String>>(states: impl IntoIterator<Item = S>) -> Self {
        let mut counts = Self { total: 0, states: BTreeMap::new() };
        for state in states {
            counts.total += 1;
            *counts.states.entry(state.into()).or_default() += 1;
        }
        counts
    }

    fn text(&self) -> String {
        let states: Vec<String> = self.states.iter().map(|(state, count)| format!("{count} {state}")).collect();
        match self.total {
            0 => "none".to_owned(),
            total if states.is_empty() => total.to_string(),
            total => format!("{total}: {}", states.join(", ")),
        }
    }
}

/// Something that needs an operator's attention.
#[derive(Serialize)]
struct Finding {
    /// A word for programs.
    reason: &'static str,
    message: String,
    objects: Vec<String>,
    /// The command that shows more, or that helps.
    next: String,
}

impl Health {
    fn of(fleet: &Fleet) -> Self {
        let Fleet { service, clusters, in_trouble, misplaced, migrations, plans, rollouts, .. } = fleet;
        let findings = findings(fleet);
        let role = |member: &v1::Member| match (member.leader, member.voter) {
            (true, _) => "Leader",
            _ if member.active == Some(false) => "Inactive",
            (false, true) => "Voter",
            (false, false) => "Learner",
        };
        let tenants = [("Pending", service.pending), ("InTrouble", in_trouble.len() as u64), ("Misplaced", misplaced.len() as u64)];
        let tenants = tenants.into_iter().filter(|(_, count)| *count > 0).map(|(state, count)| (state.to_owned(), count));
        Self {
            api_version: API_VERSION,
            kind: "Status",
            healthy: findings.is_empty(),
            version: service.version.clone(),
            replicas: Counts::of(service.members.iter().map(role)),
            clusters: Counts::of(clusters.iter().filter_map(|it| it.status.as_ref()).map(|it| status::state_column(it).replace(',', "+"))),
            tenants: Counts { total: service.tenants, states: tenants.collect() },
            migrations: Counts::of(migrations.iter().map(|it| super::moves::stage_name(it.stage()))),
            plans: Counts::of(plans.iter().map(|it| super::plans::state_name(super::plans::state_of(it)))),
            rollouts: Counts::of(rollouts.iter().map(rollout::document::state_name)),
            oldest_backup: fleet
                .backups
                .oldest_age
                .map(|age| OldestBackup { tenant: fleet.backups.oldest_tenant.clone(), age_seconds: age.seconds }),
            without_backup: CountedTenants::of(fleet.backups.without_backup.as_ref()),
            with_live_backup: CountedTenants::of(fleet.backups.with_live_backup.as_ref()),
            findings,
        }
    }

    fn text(&self) -> String {
        let rows = [
            ("Replicas", &self.replicas),
            ("Clusters", &self.clusters),
            ("Tenants", &self.tenants),
            ("Migrations", &self.migrations),
            ("Plans", &self.plans),
            ("Roll-outs", &self.rollouts),
        ];
        let mut text: String = rows.map(|(heading, counts)| format!("{heading:<12}{}\n", counts.text())).concat();
        let others = if self.without_backup.is_some() { "where backups are made, " } else { "" };
        let age = |it: &OldestBackup| format!("{others}at most {} of writes have no backup ({})", backups::span(it.age_seconds), it.tenant);
        let about_backups = [
            self.without_backup.as_ref().map(|it| it.text("volumes and no backup")),
            self.oldest_backup.as_ref().map(age),
            self.with_live_backup.as_ref().map(|it| it.text("a Live newest backup, whose databases may be unusable")),
        ];
        for (index, line) in about_backups.into_iter().flatten().enumerate() {
            text += &format!("{:<12}{line}\n", if index == 0 { "Backups" } else { "" });
        }
        let (verdict, tint) = if self.healthy { ("Nothing needs attention.", Paint::Green) } else { ("Needs attention:", Paint::Red) };
        text += &format!("\n{}\n", paint(verdict, tint, colour()));
        for Finding { message, objects, next, .. } in &self.findings {
            let named = objects[..objects.len().min(MAX_NAMED)].join(", ");
            let named = match objects.len() {
                0 => named,
                1..=MAX_NAMED => format!(": {named}"),
                count => format!(": {named} and {} more", count - MAX_NAMED),
            };
            text += &format!("  {message}{named}\n    next: {next}\n");
        }
        text
    }
}

/// The findings, the most urgent first. They depend on typed states, never on the text of a message.
fn findings(fleet: &Fleet) -> Vec<Finding> {
    let Fleet { service, clusters, pending, in_trouble, misplaced, blocked_spares, migrations, drains, plans, rollouts, backups: _ } =
        fleet;
    let mut found = Vec::new();
    // In `next`, NAME stands for the first object.
    let mut add = |reason, message: &str, next: &str, objects: Vec<String>| {
        let Some(first) = objects.first() else { return };
        found.push(Finding { reason, message: message.to_owned(), next: format!("roadstead {}", next.replace("NAME", first)), objects });
    };
    let clusters_where = |applies: fn(&v1::ClusterStatus) -> bool| {
        clusters.iter().filter(|it| it.status.as_ref().is_some_and(applies)).map(|it| it.name.clone()).collect()
    };
    let names = |tenants: &[v1::Tenant]| tenants.iter().map(|tenant| tenant.name.clone()).collect();

    let inactive = service.members.iter().filter(|it| it.active == Some(false)).map(|it| it.client_address.clone());
    add("ReplicaInactive", "replicas that do not answer the leader", "admin status --every-replica", inactive.collect());
    let unreported = service.fenced_clusters.iter().cloned().chain(service.awaits_rented_clusters.then(|| "roadstead spill".to_owned()));
    add("Fenced", "no decisions are made after a restore until these report", "admin status", unreported.collect());
    let due = service.certificates.iter().filter(|it| it.renewal_due).map(|it| it.certificate.clone());
    add("CertificateExpires", "certificates that expire soon", "admin status", due.collect());
    add("ClusterSilent", "clusters whose agents are silent", "describe cluster NAME", clusters_where(|it| it.silent));
    let unheard = clusters_where(status::is_unheard);
    add("ClusterUnreported", "clusters whose agents have not reported to the present leader", "describe cluster NAME", unheard);
    let orphans = clusters_where(|it| it.info.as_ref().is_some_and(|info| info.orphans > 0));
    add("ClusterHasOrphans", "clusters with tenants that the service does not know", "describe cluster NAME", orphans);
    add("TenantInTrouble", "tenants in trouble", "get tenants --in-trouble -o wide", names(in_trouble));
    add("SpareBlocked", "spares that cannot start, or cannot be removed", "describe tenant NAME", names(blocked_spares));
    let held_up = migrations.iter().filter(|it| it.in_trouble).map(|it| it.tenant.clone());
    add("MigrationInTrouble", "migrations in trouble", "describe migration NAME", held_up.collect());
    let halted = rollouts.iter().filter(|it| matches!(it.state(), v1::rollout::State::Stopped | v1::rollout::State::Paused));
    add("RolloutHalted", "roll-outs that have stopped or are paused", "rollout status NAME", halted.map(|it| it.class.clone()).collect());
    let paused = plans.iter().filter(|it| super::plans::state_of(it) == v1::PlanState::Paused).map(|it| it.name.clone());
    add("PlanPaused", "paused plans", "plan status NAME", paused.collect());
    let halted = drains.iter().filter(|it| it.stuck > 0 || it.stopped && it.movable > 0).map(|it| it.cluster.clone());
    add("DrainHalted", "drains that are stopped, or leave tenants behind", "describe drain NAME", halted.collect());
    let paused = migrations.iter().filter(|it| it.paused).map(|it| it.tenant.clone());
    add("MigrationPaused", "paused migrations", "describe migration NAME", paused.collect());
    add("TenantPending", "tenants that wait for room", "explain NAME", names(pending));
    add("ClusterOverfull", "overfull clusters", "top", clusters_where(|it| it.overfull));
    add("ClusterWithoutCapacity", "clusters without capacity", "describe cluster NAME", clusters_where(|it| it.no_capacity));
    let removals = clusters_where(|it| it.removals.as_ref().is_some_and(|removals| removals.waiting > 0));
    add("RemovalsWait", "clusters in which removals wait for approval", "describe cluster NAME", removals);
    let open = clusters_where(|it| {
        let policies = it.details.as_ref().and_then(|details| details.network_policies.as_ref());
        policies.is_some_and(|it| [it.ingress(), it.egress()].contains(&v1::network_policies::Upheld::No))
    });
    add("NetworkPoliciesNotEnforced", "clusters that do not enforce network policies", "describe cluster NAME", open);
    add("TenantMisplaced", "tenants whose constraints no longer hold", "explain NAME", names(misplaced));
    found.extend(service.capacity_warnings.iter().map(|warning| Finding {
        reason: "Capacity",
        message: warning.clone(),
        objects: Vec::new(),
        next: "roadstead get spend".to_owned(),
    }));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_names_its_first_objects_and_a_command_for_the_first() {
        let silent = |name: &str| v1::Cluster {
            name: name.to_owned(),
            status: Some(v1::ClusterStatus { silent: true, ..Default::default() }),
            ..Default::default()
        };
        let health = Health::of(&Fleet { clusters: ["a", "b", "c", "d", "e"].map(silent).into(), ..Fleet::default() });
        let expected = "  clusters whose agents are silent: a, b, c and 2 more\n    next: roadstead describe cluster a\n";
        assert!(!health.healthy && health.text().ends_with(expected), "{}", health.text());
        assert!(Health::of(&Fleet::default()).healthy);
    }

    #[test]
    fn a_blocked_spare_is_a_finding() {
        let blocked_spares = vec![v1::Tenant { name: "spare-1".to_owned(), ..Default::default() }];
        let text = Health::of(&Fleet { blocked_spares, ..Fleet::default() }).text();
        assert!(text.ends_with("cannot be removed: spare-1\n    next: roadstead describe tenant spare-1\n"), "{text}");
    }

    #[test]
    fn a_cluster_without_a_report_or_with_orphans_is_a_finding() {
        let reasons = |last_contact, orphans| {
            let info = Some(v1::ClusterInfo { orphans, ..Default::default() });
            let status = Some(v1::ClusterStatus { has_agent: true, last_contact, info, ..Default::default() });
            let found = findings(&Fleet { clusters: vec![v1::Cluster { status, ..Default::default() }], ..Fleet::default() });
            Vec::from_iter(found.iter().map(|finding| finding.reason))
        };
        assert_eq!(reasons(None, 0), ["ClusterUnreported"]);
        assert_eq!(reasons(Some(v1::Contact::default()), 1), ["ClusterHasOrphans"]);
        assert!(reasons(Some(v1::Contact::default()), 0).is_empty());
    }
}
