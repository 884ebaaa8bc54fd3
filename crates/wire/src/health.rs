//! Decides what needs attention in a fleet, and counts its objects. The service sends the result, and clients of older services compute it here.

use std::fmt::Debug;

use roadstead_api::v1;
use roadstead_api::v1::finding::Reason;

use crate::cluster_state::{is_unheard, state_column};

/// The most objects that a finding names.
pub const MAX_OBJECTS: usize = 1000;

/// The objects of a fleet. Tenants are given by their names, in the order of these names. Spares count only as `blocked_spares`.
#[derive(Debug, Default)]
pub struct Fleet {
    /// With the members as the leader knows them.
    pub service: v1::GetStatusResponse,
    pub clusters: Vec<v1::Cluster>,
    pub pending: Vec<String>,
    pub in_trouble: Vec<String>,
    pub misplaced: Vec<String>,
    pub blocked_spares: Vec<String>,
    pub migrations: Vec<v1::Migration>,
    /// The drains of the clusters that are being drained.
    pub drains: Vec<v1::Drain>,
    pub plans: Vec<v1::Plan>,
    pub rollouts: Vec<v1::Rollout>,
    pub backups: v1::ListBackupStoresResponse,
    /// The store of the service's own backup, if that backup has failed or is late.
    pub late_service_backup: Option<String>,
}

#[must_use]
pub fn of(fleet: &Fleet) -> v1::GetHealthResponse {
    let Fleet { service, clusters, in_trouble, misplaced, migrations, plans, rollouts, backups, .. } = fleet;
    let findings = findings(fleet);
    let role = |member: &v1::Member| match (member.leader, member.voter) {
        (true, _) => "Leader",
        _ if member.active == Some(false) => "Inactive",
        (false, true) => "Voter",
        (false, false) => "Learner",
    };
    let tenants = [("Pending", count(service.pending)), ("InTrouble", count(in_trouble.len())), ("Misplaced", count(misplaced.len()))];
    let tenants = tenants.into_iter().filter(|(_, count)| *count > 0).map(|(state, count)| (state.to_owned(), count));
    v1::GetHealthResponse {
        healthy: findings.is_empty(),
        findings,
        version: service.version.clone(),
        replicas: Some(counts(service.members.iter().map(|member| role(member).to_owned()))),
        clusters: Some(counts(clusters.iter().filter_map(|it| it.status.as_ref()).map(|it| state_column(it).replace(',', "+")))),
        tenants: Some(v1::StateCounts { total: count(service.tenants), states: tenants.collect() }),
        migrations: Some(counts(migrations.iter().map(|it| word(it.stage())))),
        plans: Some(counts(plans.iter().map(|it| word(plan_state(it))))),
        rollouts: Some(counts(rollouts.iter().map(|it| word(it.state())))),
        oldest_backup_tenant: backups.oldest_tenant.clone(),
        oldest_backup_age: backups.oldest_age,
        without_backup: backups.without_backup.clone(),
        with_live_backup: backups.with_live_backup.clone(),
    }
}

/// The name of an enum's value on the command line, as in `PreCopy`.
#[must_use]
pub fn word(value: impl Debug) -> String {
    format!("{value:?}")
}

fn count(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(u32::MAX)
}

fn counts(states: impl Iterator<Item = String>) -> v1::StateCounts {
    let mut counts = v1::StateCounts::default();
    for state in states {
        counts.total += 1;
        *counts.states.entry(state).or_default() += 1;
    }
    counts
}

fn plan_state(plan: &v1::Plan) -> v1::PlanState {
    plan.status.as_ref().map_or(v1::PlanState::Unspecified, v1::PlanStatus::state)
}

/// The findings, the most urgent first. They depend on typed states, never on the text of a message.
fn findings(fleet: &Fleet) -> Vec<v1::Finding> {
    let Fleet { service, clusters, pending, in_trouble, misplaced, blocked_spares, migrations, drains, plans, rollouts, backups, .. } =
        fleet;
    let mut found = Vec::new();
    // In `next`, NAME stands for the first object.
    let mut add = |reason: Reason, message: &str, next: &str, mut objects: Vec<String>| {
        let Some(first) = objects.first() else { return };
        let (next, count) = (format!("roadstead {}", next.replace("NAME", first)), count(objects.len()));
        objects.truncate(MAX_OBJECTS);
        found.push(v1::Finding { reason: reason.into(), message: message.to_owned(), count, objects, next });
    };
    let clusters_where = |applies: fn(&v1::ClusterStatus) -> bool| -> Vec<String> {
        clusters.iter().filter(|it| it.status.as_ref().is_some_and(applies)).map(|it| it.name.clone()).collect()
    };

    let inactive = service.members.iter().filter(|it| it.active == Some(false)).map(|it| it.client_address.clone());
    add(Reason::ReplicaInactive, "replicas that do not answer the leader", "admin status --every-replica", inactive.collect());
    let unreported = service.fenced_clusters.iter().cloned().chain(service.awaits_rented_clusters.then(|| "roadstead spill".to_owned()));
    add(Reason::Fenced, "no decisions are made after a restore until these report", "admin status", unreported.collect());
    let due = service.certificates.iter().filter(|it| it.renewal_due).map(|it| it.certificate.clone());
    add(Reason::CertificateExpires, "certificates that expire soon", "admin status", due.collect());
    add(Reason::ClusterSilent, "clusters whose agents are silent", "describe cluster NAME", clusters_where(|it| it.silent));
    let unheard = clusters_where(is_unheard);
    add(Reason::ClusterUnreported, "clusters whose agents have not reported to the present leader", "describe cluster NAME", unheard);
    let orphans = clusters_where(|it| it.info.as_ref().is_some_and(|info| info.orphans > 0));
    add(Reason::ClusterHasOrphans, "clusters with tenants that the service does not know", "describe cluster NAME", orphans);
    add(Reason::TenantInTrouble, "tenants in trouble", "get tenants --in-trouble -o wide", in_trouble.clone());
    let locked = backups.stores.iter().filter(|it| it.status.as_ref().is_some_and(|status| status.needs_credentials));
    let next = "secret set store/NAME --from-env-file bucket.env";
    add(Reason::StoreNeedsCredentials, "backup stores that need credentials", next, locked.map(|it| it.name.clone()).collect());
    let message = "stores that lack the service's own backup (`kubectl -n roadstead logs deployment/roadstead-backup` names the cause)";
    add(Reason::ServiceBackupLate, message, "admin backup --store NAME", Vec::from_iter(fleet.late_service_backup.clone()));
    add(Reason::SpareBlocked, "spares that cannot start, or cannot be removed", "describe tenant NAME", blocked_spares.clone());
    let held_up = migrations.iter().filter(|it| it.in_trouble).map(|it| it.tenant.clone());
    add(Reason::MigrationInTrouble, "migrations in trouble", "describe migration NAME", held_up.collect());
    let halted = rollouts.iter().filter(|it| matches!(it.state(), v1::rollout::State::Stopped | v1::rollout::State::Paused));
    add(
        Reason::RolloutHalted,
        "roll-outs that have stopped or are paused",
        "rollout status NAME",
        halted.map(|it| it.class.clone()).collect(),
    );
    let paused = plans.iter().filter(|it| plan_state(it) == v1::PlanState::Paused).map(|it| it.name.clone());
    add(Reason::PlanPaused, "paused plans", "plan status NAME", paused.collect());
    let halted = drains.iter().filter(|it| it.stuck > 0 || it.stopped && it.movable > 0).map(|it| it.cluster.clone());
    add(Reason::DrainHalted, "drains that are stopped, or leave tenants behind", "describe drain NAME", halted.collect());
    let paused = migrations.iter().filter(|it| it.paused).map(|it| it.tenant.clone());
    add(Reason::MigrationPaused, "paused migrations", "describe migration NAME", paused.collect());
    add(Reason::TenantPending, "tenants that wait for room", "explain NAME", pending.clone());
    add(Reason::ClusterOverfull, "overfull clusters", "top", clusters_where(|it| it.overfull));
    add(Reason::ClusterWithoutCapacity, "clusters without capacity", "describe cluster NAME", clusters_where(|it| it.no_capacity));
    let removals = clusters_where(|it| it.removals.as_ref().is_some_and(|removals| removals.waiting > 0));
    add(Reason::RemovalsWait, "clusters in which removals wait for approval", "describe cluster NAME", removals);
    let open = clusters_where(|it| {
        let policies = it.details.as_ref().and_then(|details| details.network_policies.as_ref());
        policies.is_some_and(|it| [it.ingress(), it.egress()].contains(&v1::network_policies::Upheld::No))
    });
    add(Reason::NetworkPoliciesNotEnforced, "clusters that do not enforce network policies", "describe cluster NAME", open);
    let must_join = clusters_where(|it| !it.silent && !it.unapplied_settings.is_empty());
    let lacks_relay = clusters_where(|it| !it.silent && it.unapplied_settings.iter().any(|field| field == "copyRelay"));
    // `--moves` widens an agent's rights, so it is proposed for one cluster.
    let next =
        lacks_relay.first().map_or("join --all --apply".to_owned(), |name| format!("join {name} --apply --moves --kube-context {name}"));
    let message = "clusters that must join again, for the settings in their documents (older agents also need --image)";
    add(Reason::ClusterMustJoin, message, &next, must_join);
    add(Reason::TenantMisplaced, "tenants whose constraints no longer hold", "explain NAME", misplaced.clone());
    found.extend(service.capacity_warnings.iter().map(|warning| v1::Finding {
        reason: Reason::Capacity.into(),
        count: 0,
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
    fn a_finding_counts_all_its_objects_and_names_the_first_thousand() {
        let health = of(&Fleet { in_trouble: (0..1500).map(|number| format!("t{number}")).collect(), ..Fleet::default() });
        let [finding] = &health.findings[..] else { panic!("{:?}", health.findings) };
        assert_eq!((finding.reason(), finding.count, finding.objects.len()), (Reason::TenantInTrouble, 1500, MAX_OBJECTS));
        assert_eq!(health.tenants.unwrap().states["InTrouble"], 1500);
        assert!(!health.healthy && of(&Fleet::default()).healthy);
    }

    #[test]
    fn a_cluster_that_lacks_its_relay_must_join_with_moves() {
        for (field, next) in [("ingress", "--all --apply"), ("copyRelay", "eu-1 --apply --moves --kube-context eu-1")] {
            let status = Some(v1::ClusterStatus { unapplied_settings: vec![field.to_owned()], ..Default::default() });
            let clusters = vec![v1::Cluster { name: "eu-1".to_owned(), status, ..Default::default() }];
            assert_eq!(findings(&Fleet { clusters, ..Fleet::default() })[0].next, format!("roadstead join {next}"));
        }
    }

    #[test]
    fn a_blocked_spare_is_a_finding() {
        let found = findings(&Fleet { blocked_spares: vec!["spare-1".to_owned()], ..Fleet::default() });
        assert_eq!((found[0].reason(), found[0].next.as_str()), (Reason::SpareBlocked, "roadstead describe tenant spare-1"));
    }

    #[test]
    fn a_cluster_without_a_report_or_with_orphans_is_a_finding() {
        let reasons = |last_contact, orphans| {
            let info = Some(v1::ClusterInfo { orphans, ..Default::default() });
            let status = Some(v1::ClusterStatus { has_agent: true, last_contact, info, ..Default::default() });
            let found = findings(&Fleet { clusters: vec![v1::Cluster { status, ..Default::default() }], ..Fleet::default() });
            Vec::from_iter(found.iter().map(v1::Finding::reason))
        };
        assert_eq!(reasons(None, 0), [Reason::ClusterUnreported]);
        assert_eq!(reasons(Some(v1::Contact::default()), 1), [Reason::ClusterHasOrphans]);
        assert!(reasons(Some(v1::Contact::default()), 0).is_empty());
    }
}
