//! The next steps for an operator, which `describe` prints after an object. They depend on typed states, never on the text of a message.

use roadstead_api::v1;
use roadstead_api::v1::network_policies::Upheld;
use roadstead_documents::object::Object;

/// The agent has two pods, of which only one is active.
const AGENT_LOG: &str = "kubectl -n roadstead-system logs -l app.kubernetes.io/name=roadstead-agent --tail=-1";

/// The next steps for an object; empty if nothing needs attention.
#[must_use]
pub fn after(object: &Object) -> String {
    match object {
        Object::Tenant(tenant) => for_tenant(tenant),
        Object::Cluster(cluster) => {
            [for_silence, for_orphans, for_removals, for_sleepers, for_network_policies, for_settings].map(|steps| steps(cluster)).concat()
        }
        Object::Policy(_) | Object::Pool(_) | Object::Window(_) | Object::Store(_) | Object::Class(_) => String::new(),
    }
}

fn for_silence(v1::Cluster { name, status, .. }: &v1::Cluster) -> String {
    let next = match status {
        Some(status) if status.silent => format!(
            "if the cluster runs, read its agent's log. If the cluster is lost, plan a failover, which changes nothing yet:\n  \
             {AGENT_LOG}\n  roadstead plan failover {name}"
        ),
        Some(status) if status.no_capacity && !status.has_agent => format!(
            "no agent has reported yet. Join the cluster, or check the pods of the agent that has joined:\n  \
             roadstead join {name} --from-service --apply --image IMAGE\n  kubectl -n roadstead-system get pods"
        ),
        Some(_) | None => return String::new(),
    };
    format!("\nNext: {next}\n")
}

fn for_orphans(cluster: &v1::Cluster) -> String {
    if cluster.status.as_ref().and_then(|status| status.info.as_ref()).is_none_or(|info| info.orphans == 0) {
        return String::new();
    }
    format!(
        "\nNext: list the tenants that the service does not know. To keep one, see docs/guides/restore.md#take-back-an-orphan:\n  \
         {AGENT_LOG} | grep 'orphaned tenants found'\n"
    )
}

fn for_settings(v1::Cluster { name, status, .. }: &v1::Cluster) -> String {
    let fields = status.as_ref().map(|status| status.unapplied_settings.join(", ")).filter(|fields| !fields.is_empty());
    fields.map_or_else(String::new, |fields| {
        format!("\nNext: join the cluster again, because its agent lacks {fields} of `spec.agent`. An older agent also needs --image, and `copyRelay` \
 needs --moves:\n  roadstead join {name} --from-service --apply --kube-context {name}\n")
    })
}

/// The next steps for a tenant that is pending, or for which its cluster reports a trouble.
fn for_tenant(tenant: &v1::Tenant) -> String {
    let Some(status) = &tenant.status else { return String::new() };
    let name = &tenant.name;
    let next = match status.trouble.as_ref().map(v1::Trouble::kind) {
        None if status.phase() == v1::Phase::Pending => format!("see why no cluster takes the tenant:\n  roadstead explain {name}"),
        None if !status.deferred.is_empty() && status.phase() == v1::Phase::Running => {
            format!(
                "check that `network.egress` in the class is complete, then apply what `status.deferred` lists:\n  roadstead confine {name}"
            )
        }
        // The message of a trouble `HeldBack` already contains the next command.
        None
        | Some(v1::trouble::Kind::Unspecified | v1::trouble::Kind::Waits | v1::trouble::Kind::HeldBack | v1::trouble::Kind::Warning) => {
            return String::new();
        }
        Some(v1::trouble::Kind::Blocked) => {
            "correct what `status.trouble.why` names. The agent retries by itself, at least every five minutes.".to_owned()
        }
        Some(v1::trouble::Kind::VolumeLost) if let Some(next) = with_old_volumes(name, status) => next,
        Some(v1::trouble::Kind::VolumeLost) if status.backup.as_ref().is_some_and(|backup| backup.newest.is_some()) => {
            format!("save newer data from running pods or its PersistentVolume, then restore its backup:\n  roadstead restore {name}")
        }
        Some(v1::trouble::Kind::VolumeLost) => format!(
            "save the volume's data from running pods, its PersistentVolume or a backup: Roadstead creates no empty volume in its place. \
             Restore the data into a new tenant, and only then delete this tenant:\n  roadstead delete tenant {name} --purge"
        ),
        Some(v1::trouble::Kind::SecretLost) => {
            "create the secret again from a copy, with the same name, data and label `roadstead.dev/tenant`. Roadstead generates no new \
             secret, because the tenant's volumes may accept only the old one."
                .to_owned()
        }
    };
    let is_adopted = tenant.spec.as_ref().is_some_and(|spec| !spec.namespace.is_empty());
    if is_adopted
        && status.trouble.as_ref().is_some_and(|it| matches!(it.kind(), v1::trouble::Kind::Blocked | v1::trouble::Kind::VolumeLost))
    {
        return format!(
            "\nNext: if a restore has undone `roadstead unadopt {name}`, delete nothing, and repeat that command. Otherwise, {next}\n"
        );
    }
    format!("\nNext: {next}\n")
}

fn switched_move(status: &v1::TenantStatus) -> Option<&v1::TenantMove> {
    status.r#move.as_ref().filter(|it| matches!(it.stage(), v1::MigrationStage::Activate | v1::MigrationStage::Soak))
}

/// The cluster with the newest volumes that a move has left behind.
pub(crate) fn cluster_with_old_copy(status: &v1::TenantStatus) -> Option<&String> {
    switched_move(status).map(|it| &it.source).or(status.old_copies.iter().rfind(|copy| !copy.deleting).map(|copy| &copy.cluster))
}

/// The next steps for a tenant that has lost a volume; `None` if no other cluster has old volumes of the tenant.
fn with_old_volumes(name: &str, status: &v1::TenantStatus) -> Option<String> {
    let (switched, cluster) = (switched_move(status), cluster_with_old_copy(status)?);
    let when = if switched.is_some() { "" } else { " That works once no other move is in progress, and the old cluster has room." };
    let backup = status.backup.as_ref().and_then(|backup| backup.newest.as_ref());
    let or = backup.map(|_| format!("\nOr restore its backup, which may be newer:\n  roadstead restore {name}")).unwrap_or_default();
    Some(format!(
        "cluster {cluster} has an old copy, which a purge would delete. Unless that copy has lost a volume too, the tenant can start with \
         it, and loses what it wrote since it left {cluster}.{when}\n  roadstead describe migration {name}\n  roadstead migration revert {name}{or}"
    ))
}

/// How to approve the removals that wait in a cluster; empty if no removal waits.
fn for_removals(cluster: &v1::Cluster) -> String {
    let removals = cluster.status.as_ref().and_then(|status| status.removals.clone()).filter(|removals| removals.waiting > 0);
    let Some(removals) = removals else { return String::new() };
    let (name, waiting, first) = (&cluster.name, removals.waiting, removals.first.join(", "));
    let more = if (removals.first.len() as u32) < waiting { " and others" } else { "" };
    format!(
        "\n{waiting} removals wait for an operator's approval: {first}{more}\n\nNext: check that these tenants should be removed, then \
         approve:\n  roadstead get tenants --cluster {name} --phase releasing\n  roadstead allow-removals {name} --count {waiting}\n"
    )
}

/// The next steps for a cluster in which too many tenants are awake; empty for other clusters.
fn for_sleepers(cluster: &v1::Cluster) -> String {
    if cluster.status.as_ref().is_none_or(|status| status.too_many_awake.is_empty()) {
        return String::new();
    }
    "\nNext: too many tenants are awake. Compare the pool's `sleepShare` with the recommended share, and move sleepers away:\n  \
     roadstead top pools\n  roadstead plan rebalance\n"
        .to_owned()
}

/// The next steps for a cluster that does not enforce network policies. Empty if the cluster enforces them, or has not been checked.
fn for_network_policies(cluster: &v1::Cluster) -> String {
    let details = cluster.status.as_ref().and_then(|status| status.details.as_ref());
    let Some(policies) = details.and_then(|details| details.network_policies.as_ref()) else { return String::new() };
    let found = match (policies.ingress(), policies.egress()) {
        (Upheld::No, Upheld::No) => "tenants can reach each other, and every address that the cluster can reach",
        (Upheld::No, Upheld::Yes | Upheld::Unspecified) => "every pod in the cluster can reach tenants",
        (Upheld::Yes | Upheld::Unspecified, Upheld::No) => "tenants can reach every address",
        (Upheld::Unspecified, Upheld::Unspecified | Upheld::Yes) | (Upheld::Yes, Upheld::Unspecified) if !policies.why.is_empty() => {
            return format!("\nwhether this cluster enforces network policies is unknown: {}\n", policies.why);
        }
        (Upheld::Unspecified | Upheld::Yes, Upheld::Unspecified | Upheld::Yes) => return String::new(),
    };
    format!(
        "\nNETWORK POLICIES ARE NOT ENFORCED: {found}\n\nNext: install a network plugin that enforces policies, or place tenants that do \
         not trust each other in different clusters. Then repeat the check:\n  kubectl -n roadstead-system rollout restart \
         deployment/roadstead-agent\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(phase: v1::Phase, trouble: Option<v1::trouble::Kind>) -> Object {
        let trouble = trouble.map(|kind| v1::Trouble { kind: kind.into(), ..v1::Trouble::default() });
        let status = v1::TenantStatus { phase: phase.into(), trouble, ..v1::TenantStatus::default() };
        Object::Tenant(Box::new(v1::Tenant { name: "acme".to_owned(), status: Some(status), ..v1::Tenant::default() }))
    }

    #[test]
    fn a_silent_cluster_leads_to_a_failover() {
        let status = Some(v1::ClusterStatus { silent: true, ..Default::default() });
        let cluster = v1::Cluster { name: "eu-1".to_owned(), status, ..Default::default() };
        assert!(after(&Object::Cluster(cluster.into())).ends_with("roadstead plan failover eu-1\n"));
    }

    #[test]
    fn a_tenant_that_needs_an_operator_has_a_next_step() {
        use v1::Phase::{Pending, Placed};
        use v1::trouble::Kind;
        assert!(after(&tenant(Pending, None)).contains("roadstead explain acme"));
        assert!(after(&tenant(Placed, Some(Kind::Blocked))).contains("`status.trouble.why`"));
        assert!(after(&tenant(Placed, Some(Kind::VolumeLost))).contains("roadstead delete tenant acme --purge"));
        assert!(after(&tenant(Placed, Some(Kind::SecretLost))).contains("roadstead.dev/tenant"));
        for healthy in [tenant(Placed, None), tenant(Placed, Some(Kind::Waits))] {
            assert_eq!(after(&healthy), "");
        }
    }

    #[test]
    fn a_tenant_with_an_old_copy_is_not_advised_to_purge() {
        let trouble = Some(v1::Trouble { kind: v1::trouble::Kind::VolumeLost.into(), ..v1::Trouble::default() });
        let old_copies = vec![v1::OldCopy { cluster: "eu-1".to_owned(), ..v1::OldCopy::default() }];
        let status = Some(v1::TenantStatus { trouble, old_copies, ..v1::TenantStatus::default() });
        let next = for_tenant(&v1::Tenant { name: "acme".to_owned(), status, ..v1::Tenant::default() });
        assert!(next.contains("eu-1") && next.contains("migration revert acme") && !next.contains("--purge"), "{next}");
    }
}
