//! RBAC rules of the agent's service account, each with its reason. RBAC cannot limit the rules to tenants' namespaces; the policies of
//! [`super::admission`] do this.
//!
//! The account can always read and delete objects that earlier versions created for tenants. Which objects the account can create depends
//! on the classes and on the flags of `join`.

use std::collections::BTreeMap;

use kube::api::{ApiResource, GroupVersionKind};
use roadstead_agent::kube::copies::manifests::MOVER_NAMESPACE;
use roadstead_class::{ROLE_RULES, reaches_beyond_namespace};
use serde_json::{Value, json};

use super::names::{AGENT, Kind, NAMESPACE, REASON_ANNOTATION, labels};
use super::rule::{Rule, rule};
use super::spec::AgentSpec;

/// Verbs for reading.
const SEE: [&str; 3] = ["get", "list", "watch"];
/// Verbs for reading, writing and deleting objects. The agent writes by server-side apply, which does not need `update`.
const KEEP: [&str; 6] = ["get", "list", "watch", "create", "patch", "delete"];
/// [`KEEP`] without `delete`, for objects that the agent never deletes directly.
const GROW: [&str; 5] = ["get", "list", "watch", "create", "patch"];

/// Verbs for reading and deleting objects that earlier versions created.
const END: [&str; 4] = ["get", "list", "watch", "delete"];

/// API group of roles.
const RBAC: &str = "rbac.authorization.k8s.io";
/// Reason of rules for custom resources. `join` recognises its own rules by this text, so this text must never change.
const BROUGHT: &str = "a kind that classes bring";

/// OpenShift's role for pods with any user but root. It lets the agent run as its image's user, and start holders without an `fsGroup`.
pub(super) const NON_ROOT_CONSTRAINT: &str = "system:openshift:scc:nonroot-v2";
/// OpenShift's only role for pods that mount folders of their node and add capabilities, as movers do.
const PRIVILEGED_CONSTRAINT: &str = "system:openshift:scc:privileged";

/// Rules of an existing ClusterRole that the named classes do not need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnneededRules {
    /// Rules that may be kept.
    pub kept: Vec<Rule>,
    /// Rules for kinds that classes should not contain.
    pub refused: Vec<Rule>,
}

/// Finds the rules of the ClusterRole `role` that the named classes do not need. Ignores rules that were added by hand: the annotation
/// [`REASON_ANNOTATION`] contains no reason for them.
#[must_use]
pub fn unneeded_rules(agent: &AgentSpec, role: &Value) -> UnneededRules {
    let (needed, most) =
        (rules(&RuleInputs::of(agent)), rules(&RuleInputs { scales: true, roles: true, commands: true, ..RuleInputs::of(agent) }));
    let why: Vec<&str> = role["metadata"]["annotations"][REASON_ANNOTATION].as_str().unwrap_or_default().lines().collect();
    let there = role["rules"].as_array().into_iter().flatten().enumerate().filter_map(|(place, rule)| Rule::read(rule, place, &why));
    let of_classes = there.filter(|rule| rule.is_within(&most) || rule.is_of_others()).filter(|rule| !rule.is_within(&needed));
    let mut beyond = UnneededRules::default();
    for rule in of_classes {
        beyond.kept.extend(rule.of(|resource| !reaches_beyond_namespace(&rule.group, resource)));
        beyond.refused.extend(rule.of(|resource| reaches_beyond_namespace(&rule.group, resource)).filter(|rule| !rule.is_within(&needed)));
    }
    beyond
}

/// Lists the resources of `rules` for a message.
#[must_use]
pub fn about(rules: &[Rule]) -> String {
    let mut all: Vec<String> = Vec::new();
    for rule in rules {
        let group = if rule.group.is_empty() { String::new() } else { format!(".{}", rule.group) };
        all.extend(rule.resources.iter().map(|resource| format!("{resource}{group}")).filter(|one| !all.contains(one)).collect::<Vec<_>>());
    }
    all.join(", ")
}

/// The properties of an agent that its rules depend on.
struct RuleInputs<'a> {
    scales: bool,
    roles: bool,
    commands: bool,
    logs: bool,
    moves: bool,
    shared_disks: bool,
    ingresses: bool,
    routes: bool,
    certificates: bool,
    kinds: &'a BTreeMap<Kind, Option<String>>,
}

impl<'a> RuleInputs<'a> {
    fn of(agent: &'a AgentSpec) -> Self {
        Self {
            scales: agent.kinds.keys().any(|(_, kind)| kind == "HorizontalPodAutoscaler"),
            roles: agent.kinds.keys().any(|(api_version, _)| group_of(api_version) == RBAC),
            commands: agent.runs_commands,
            logs: agent.behaviour.allow_logs,
            moves: agent.moves.is_allowed(),
            shared_disks: !agent.moves.shared_storage.is_empty(),
            ingresses: agent.site.ingress.is_some(),
            routes: agent.site.gateway.is_some(),
            certificates: agent.site.cluster_issuer.is_some(),
            kinds: &agent.kinds,
        }
    }
}

/// ClusterRole and Role with their bindings.
#[must_use]
pub fn manifests(agent: &AgentSpec) -> Vec<Value> {
    let mut everywhere = rules(&RuleInputs::of(agent));
    everywhere.extend(agent.kept_rights.iter().cloned());
    for kinds in agent.custom_kinds.chunk_by(|a, b| a.group == b.group).filter(|_| agent.moves.is_allowed()) {
        let plurals: Vec<&str> = kinds.iter().map(|kind| kind.plural.as_str()).collect();
        everywhere.push(rule(&kinds[0].group, &plurals, &["list"], "naming the objects that a move does not copy"));
    }
    let own = [
        rule("coordination.k8s.io", &["leases"], &["get", "create", "update", "patch"], "which of the two replicas is active"),
        rule("", &["configmaps"], &["get", "create", "update", "patch"], "the newest generation that was acted on"),
        rule("", &["pods"], &["create", "delete"], "the two pods that test whether network policies are enforced"),
    ];
    let mut manifests = vec![
        role("ClusterRole", None, &everywhere),
        binding("ClusterRole", None),
        role("Role", Some(NAMESPACE), &own),
        binding("Role", Some(NAMESPACE)),
    ];
    if agent.moves.is_allowed() {
        let movers = [
            rule("", &["pods"], &["get", "list", "create", "delete"], "the pods that copy the volumes of tenants that move"),
            rule("", &["pods/portforward"], &["get", "create"], "orders for these pods"),
        ];
        manifests.extend([role("Role", Some(MOVER_NAMESPACE), &movers), binding("Role", Some(MOVER_NAMESPACE))]);
    }
    if agent.site.openshift {
        manifests.push(constraint(binding("ClusterRole", None), NON_ROOT_CONSTRAINT));
        manifests.extend(agent.moves.is_allowed().then(|| constraint(binding("Role", Some(MOVER_NAMESPACE)), PRIVILEGED_CONSTRAINT)));
    }
    manifests
}

fn rules(wanted: &RuleInputs<'_>) -> Vec<Rule> {
    let mut rules = vec![
        rule("", &["nodes", "pods", "persistentvolumes"], &SEE, "capacity of the cluster, and use by other workloads"),
        rule(
            "storage.k8s.io",
            &["storageclasses", "csinodes", "csistoragecapacities", "volumeattachments"],
            &SEE,
            "kinds of storage, free attachments, and whether the volumes of a stopped tenant are detached",
        ),
        rule("karpenter.sh", &["nodepools"], &SEE, "capacity that autoscaled nodes may still add"),
        rule("", &["events"], &["get", "list"], "why a workload has no pods"),
        rule("", &["pods"], &["delete"], "ended pods of a stopped tenant, and pods that block an update"),
        rule("", &["namespaces"], &KEEP, "one for each tenant"),
        rule("", &["resourcequotas", "limitranges"], &KEEP, "limits of a tenant"),
        rule("networking.k8s.io", &["networkpolicies"], &KEEP, "allowed traffic from and to a tenant"),
        rule(
            "",
            &["configmaps", "secrets", "serviceaccounts"],
            &KEEP,
            "a tenant's configuration, its secrets (generated, or copied from the template namespace), the accounts of its pods; the agent's own certificate",
        ),
        rule("", &["persistentvolumeclaims"], &GROW, "a tenant's volumes"),
        rule("", &["services"], &KEEP, "workloads of classes"),
        rule("apps", &["deployments", "statefulsets"], &KEEP, "workloads of classes"),
        rule("apps", &["daemonsets"], &SEE, "whether pods of an adopted tenant still run"),
        rule("batch", &["jobs", "cronjobs"], &KEEP, "workloads of classes"),
        rule("policy", &["poddisruptionbudgets"], &KEEP, "for workloads with two or more replicas"),
    ];
    if wanted.moves {
        rules.push(rule("", &["pods"], &["create"], "the pods that keep a tenant's volumes mounted while they are copied"));
        rules.push(rule("", &["persistentvolumeclaims"], &["delete"], "old volumes whose namespace still forwards requests"));
        for (group, classes, snapshots) in [
            ("snapshot.storage.k8s.io", "volumesnapshotclasses", "volumesnapshots"),
            ("groupsnapshot.storage.k8s.io", "volumegroupsnapshotclasses", "volumegroupsnapshots"),
        ] {
            rules.push(rule(group, &[classes], &["list"], "whether the storage can make snapshots"));
            rules.push(rule(group, &[snapshots], &["list", "create", "delete"], "backups that show one moment"));
        }
        rules.push(rule(RBAC, &["roles", "rolebindings"], &["list"], "naming the roles that a move does not copy"));
    }
    if wanted.ingresses || wanted.routes || wanted.moves {
        rules.push(rule("", &["pods/portforward"], &["get", "create"], "orders for the gates that hold tenants' requests"));
        let why = "leading sleepers' Services to their gate; naming the addresses that a move does not copy";
        rules.push(rule("discovery.k8s.io", &["endpointslices"], &KEEP, why));
    }
    if wanted.shared_disks {
        rules.push(rule("", &["persistentvolumes"], &["create", "patch", "delete"], "disks that tenants take to and from other clusters"));
    }
    if wanted.commands {
        rules.push(rule("", &["pods/exec"], &["get", "create"], "commands that classes run to stop their tenants"));
    }
    if wanted.logs {
        rules.push(rule("", &["pods/log"], &["get"], "the logs of tenants, for `roadstead logs`"));
    }
    // The agent always has the right to delete objects of these kinds, because earlier settings or classes may have created them. For
    // example, an old autoscaler would start stopped workloads again.
    for (is_wanted, group, resource, why, why_not) in [
        (
            wanted.scales,
            "autoscaling",
            "horizontalpodautoscalers",
            "workloads of classes",
            "removal of autoscalers, which would start stopped workloads again",
        ),
        (wanted.ingresses, "networking.k8s.io", "ingresses", "tenants' hostnames", "removal of routes from an earlier setting"),
        (wanted.routes, "gateway.networking.k8s.io", "httproutes", "tenants' hostnames", "removal of routes from an earlier setting"),
    ] {
        rules.push(if is_wanted { rule(group, &[resource], &KEEP, why) } else { rule(group, &[resource], &END, why_not) });
    }
    if wanted.routes {
        rules.push(rule("gateway.networking.k8s.io", &["gateways"], &["list", "watch"], "the address at which traffic enters the cluster"));
    }
    if wanted.certificates {
        rules.push(rule("cert-manager.io", &["certificates"], &KEEP, "certificates for tenants' hostnames"));
    }
    if wanted.certificates && wanted.routes {
        rules.push(rule("gateway.networking.k8s.io", &["listenersets"], &KEEP, "HTTPS for tenants' hostnames"));
    }
    if wanted.roles {
        rules.push(rule(RBAC, &["roles", "rolebindings"], &KEEP, "roles that classes bring"));
        rules.extend(ROLE_RULES.iter().map(|(group, resources, verbs)| {
            rule(group, resources, verbs, "rights in these roles: an account can grant only rights that it has")
        }));
    }
    rules.extend(others(wanted.kinds));
    rules
}

fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Rules for custom resources, one for each API group.
fn others(kinds: &BTreeMap<Kind, Option<String>>) -> Vec<Rule> {
    let mut groups = BTreeMap::<&str, Rule>::new();
    for ((api_version, kind), plural) in kinds {
        let Some((group, version)) = api_version.split_once('/').filter(|(group, _)| is_foreign_group(group)) else { continue };
        let guessed = || ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind)).plural;
        let plural = plural.clone().unwrap_or_else(guessed);
        let known = groups.entry(group).or_insert_with(|| rule(group, &[], &KEEP, BROUGHT));
        if !known.resources.contains(&plural) {
            known.resources.push(plural);
        }
    }
    groups.into_values().collect()
}

fn is_foreign_group(group: &str) -> bool {
    group.contains('.') && !group.ends_with(".k8s.io")
}

fn metadata(namespace: Option<&str>) -> Value {
    let mut metadata = json!({"name": AGENT, "labels": labels()});
    if let Some(namespace) = namespace {
        metadata["namespace"] = json!(namespace);
    }
    metadata
}

fn role(kind: &str, namespace: Option<&str>, rules: &[Rule]) -> Value {
    let mut metadata = metadata(namespace);
    let why = rules.iter().map(|rule| format!("{}: {}\n", rule.subject(), rule.why));
    metadata["annotations"] = json!({ REASON_ANNOTATION: why.collect::<String>() });
    let rules = rules.iter().map(|rule| json!({"apiGroups": [rule.group], "resources": rule.resources, "verbs": rule.verbs}));
    json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": metadata, "rules": rules.collect::<Vec<_>>()})
}

fn binding(kind: &str, namespace: Option<&str>) -> Value {
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": format!("{kind}Binding"),
        "metadata": metadata(namespace),
        "roleRef": {"apiGroup": RBAC, "kind": kind, "name": AGENT},
        "subjects": [{"kind": "ServiceAccount", "name": AGENT, "namespace": NAMESPACE}],
    })
}

/// Turns a binding of the agent's own role into one of OpenShift's role for a security context constraint.
fn constraint(mut binding: Value, role: &str) -> Value {
    binding["metadata"]["name"] = json!(format!("{AGENT}-scc"));
    binding["roleRef"] = json!({"apiGroup": RBAC, "kind": "ClusterRole", "name": role});
    binding
}

impl Rule {
    /// Whether this is a rule for custom resources that [`others`] has created.
    fn is_of_others(&self) -> bool {
        is_foreign_group(&self.group) && self.verbs == KEEP && self.why == BROUGHT
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::join::site::SiteSettings;
    use crate::join::spec::tests::example;

    /// The verbs that the ClusterRole has for a resource.
    fn verbs(agent: &AgentSpec, group: &str, resource: &str) -> Vec<String> {
        let role = &manifests(agent)[0];
        let rules = role["rules"].as_array().expect("rules").clone();
        let has = |rule: &Value, field: &str, what: &str| rule[field].as_array().is_some_and(|all| all.iter().any(|one| one == what));
        let of = rules.iter().filter(|rule| has(rule, "apiGroups", group) && has(rule, "resources", resource));
        let verbs = of.flat_map(|rule| rule["verbs"].as_array().into_iter().flatten());
        verbs.filter_map(Value::as_str).map(str::to_owned).collect()
    }

    fn with_kind(api_version: &str, kind: &str, plural: Option<&str>) -> AgentSpec {
        let kinds = BTreeMap::from([((api_version.to_owned(), kind.to_owned()), plural.map(str::to_owned))]);
        AgentSpec { kinds, ..example() }
    }

    #[test]
    fn claims_are_never_deleted_and_no_rule_has_wildcards() {
        assert!(!verbs(&example(), "", "persistentvolumeclaims").contains(&"delete".to_owned()));
        let text = serde_json::to_string(&manifests(&example())).expect("JSON");
        assert!(!["\"*\"", "escalate", "\"bind\"", "impersonate", "deletecollection"].iter().any(|word| text.contains(word)), "{text}");
    }

    #[test]
    fn pods_are_read_and_deleted_but_never_created() {
        assert_eq!(verbs(&example(), "", "pods"), ["get", "list", "watch", "delete"]);
    }

    #[test]
    fn kinds_that_no_class_uses_are_not_created() {
        assert!(verbs(&example(), RBAC, "roles").is_empty());
        assert_eq!(verbs(&example(), "autoscaling", "horizontalpodautoscalers"), END);
        let scaled = with_kind("autoscaling/v2", "HorizontalPodAutoscaler", None);
        assert_eq!(verbs(&scaled, "autoscaling", "horizontalpodautoscalers"), KEEP);
        assert_eq!(verbs(&with_kind(&format!("{RBAC}/v1"), "Role", None), RBAC, "rolebindings"), KEEP);
    }

    #[test]
    fn commands_in_pods_are_allowed_only_if_a_class_has_them() {
        assert!(verbs(&example(), "", "pods/exec").is_empty());
        assert_eq!(verbs(&AgentSpec { runs_commands: true, ..example() }, "", "pods/exec"), ["get", "create"]);
    }

    #[test]
    fn logs_are_read_only_with_the_flag_which_a_pool_can_give() {
        let behaviour = crate::join::settings::AgentSettings::from_flags(&["--allow-logs".to_owned()]).expect("a flag").behaviour;
        let agent = AgentSpec { behaviour, ..example() };
        assert_eq!(verbs(&agent, "", "pods/log"), ["get"]);
        assert!(verbs(&example(), "", "pods/log").is_empty() && unneeded_by_example(&agent).is_empty());
    }

    #[test]
    fn an_account_that_creates_roles_has_the_rights_in_them() {
        let agent = with_kind("rbac.authorization.k8s.io/v1", "Role", None);
        for (group, resources, wanted) in ROLE_RULES {
            for resource in resources {
                let has = verbs(&agent, group, resource);
                assert!(wanted.iter().all(|verb| has.contains(&(*verb).to_owned())), "{resource}: {has:?}");
            }
        }
    }

    #[test]
    fn custom_resources_use_the_clusters_plural_or_a_derived_one() {
        assert_eq!(verbs(&with_kind("db.example.com/v1", "Database", None), "db.example.com", "databases"), KEEP);
        assert_eq!(verbs(&with_kind("db.example.com/v1", "Database", Some("dbs")), "db.example.com", "dbs"), KEEP);
        assert!(verbs(&with_kind("db.example.com/v1", "Database", Some("dbs")), "db.example.com", "databases").is_empty());
    }

    #[test]
    fn routes_are_created_for_the_present_entry_and_deleted_for_every_entry() {
        let some = Some(("a".to_owned(), "b".to_owned()));
        let ingress = AgentSpec { site: SiteSettings { ingress: some.clone(), ..SiteSettings::default() }, ..example() };
        let gateway = AgentSpec { site: SiteSettings { gateway: some, ..SiteSettings::default() }, ..example() };
        let rights =
            |agent: &AgentSpec| [verbs(agent, "networking.k8s.io", "ingresses"), verbs(agent, "gateway.networking.k8s.io", "httproutes")];
        assert_eq!(rights(&example()), [END, END]);
        assert_eq!(rights(&ingress), [&KEEP[..], &END]);
        assert_eq!(rights(&gateway), [&END[..], &KEEP]);
    }

    #[test]
    fn certificates_and_listeners_are_created_only_with_an_issuer() {
        let rights = |gateway: Option<(String, String)>, cluster_issuer: Option<String>| {
            let agent = AgentSpec { site: SiteSettings { gateway, cluster_issuer, ..SiteSettings::default() }, ..example() };
            [verbs(&agent, "cert-manager.io", "certificates") == KEEP, verbs(&agent, "gateway.networking.k8s.io", "listenersets") == KEEP]
        };
        let (gateway, issuer) = (Some(("a".to_owned(), "b".to_owned())), Some("acme".to_owned()));
        assert_eq!(rights(gateway.clone(), None), [false, false]);
        assert_eq!(rights(None, issuer.clone()), [true, false]);
        assert_eq!(rights(gateway, issuer), [true, true]);
    }

    /// Rights that an earlier `join` created for `agent`, and that the example does not need.
    fn unneeded_by_example(agent: &AgentSpec) -> Vec<Rule> {
        unneeded_rules(&example(), &manifests(agent)[0]).kept
    }

    #[test]
    fn rights_for_unnamed_classes_are_found_with_their_reasons_and_can_be_kept() {
        let kind = |api_version: &str, kind: &str| (api_version.to_owned(), kind.to_owned());
        let kinds =
            [kind("db.example.com/v1", "Database"), kind("autoscaling/v2", "HorizontalPodAutoscaler"), kind(&format!("{RBAC}/v1"), "Role")];
        let all = AgentSpec { kinds: kinds.map(|kind| (kind, None)).into(), runs_commands: true, ..example() };
        let kept = unneeded_by_example(&all);
        let again = AgentSpec { kept_rights: kept.clone(), ..example() };
        assert_eq!(unneeded_by_example(&again), kept, "after joining again");
        for (group, resource) in [
            ("", "pods/exec"),
            ("autoscaling", "horizontalpodautoscalers"),
            (RBAC, "roles"),
            ("discovery.k8s.io", "endpointslices"),
            ("db.example.com", "databases"),
        ] {
            let wanted = verbs(&all, group, resource);
            assert!(!wanted.is_empty() && wanted.iter().all(|verb| verbs(&again, group, resource).contains(verb)), "{resource}");
        }
        assert!(kept.iter().any(|rule| rule.why == "commands that classes run to stop their tenants"), "{kept:?}");
        assert!(about(&kept).contains("pods/exec, horizontalpodautoscalers.autoscaling"), "{}", about(&kept));
        assert_eq!((unneeded_rules(&all, &manifests(&all)[0]).kept, unneeded_by_example(&example())), (Vec::new(), Vec::new()));
    }

    #[test]
    fn rights_that_no_class_needed_are_not_kept() {
        let ingress = SiteSettings { ingress: Some(("a".to_owned(), "b".to_owned())), ..SiteSettings::default() };
        assert_eq!(unneeded_by_example(&AgentSpec { site: ingress, ..example() }), Vec::new(), "the cluster has no entry now");
        let rule = |group: &str, resource: &str, verb: &str| json!({"apiGroups": [group], "resources": [resource], "verbs": [verb]});
        let mut named = rule("db.example.com", "dbs", "get");
        named["resourceNames"] = json!(["one"]);
        let by_hand = [
            rule("*", "*", "*"),
            rule("", "serviceaccounts/token", "create"),
            rule("db.example.com", "*", "get"),
            rule(RBAC, "roles", "escalate"),
            json!({"nonResourceURLs": ["/metrics"], "verbs": ["get"]}),
            named,
        ];
        assert_eq!(unneeded_rules(&example(), &json!({"rules": by_hand})), UnneededRules::default());
        assert_eq!(
            unneeded_rules(&example(), &json!({"rules": [rule("", "pods/exec", "create")]})),
            UnneededRules::default(),
            "a rule without a reason"
        );
    }

    #[test]
    fn rights_for_custom_resources_are_kept_only_if_join_wrote_them() {
        let rule = |verbs: &[&str]| json!({"apiGroups": ["db.example.com"], "resources": ["dbs", "users"], "verbs": verbs});
        let role = |rule: Value, why: &str| json!({"metadata": {"annotations": {REASON_ANNOTATION: why}}, "rules": [rule]});
        let ours = "dbs, users of db.example.com: a kind that classes bring";
        assert_eq!(unneeded_rules(&example(), &role(rule(&KEEP), "")), UnneededRules::default(), "by hand");
        assert_eq!(unneeded_rules(&example(), &role(rule(&KEEP), "dbs, users of db.example.com: mine")), UnneededRules::default());
        assert_eq!(unneeded_rules(&example(), &role(rule(&SEE), ours)), UnneededRules::default(), "changed by hand");
        let kept = unneeded_rules(&example(), &role(rule(&KEEP), &format!("more: lines\n{ours}\n")));
        assert_eq!((about(&kept.kept).as_str(), kept.refused), ("dbs.db.example.com, users.db.example.com", Vec::new()));
    }

    #[test]
    fn rights_for_refused_kinds_are_kept_only_for_named_classes() {
        let kind = |api_version: &str, kind: &str| ((api_version.to_owned(), kind.to_owned()), None);
        let kinds =
            [kind("helm.cattle.io/v1", "HelmChart"), kind("argoproj.io/v1alpha1", "Application"), kind("argoproj.io/v1alpha1", "Rollout")];
        let before = AgentSpec { kinds: kinds.into(), ..example() };
        let role = &manifests(&before)[0];
        let found = unneeded_rules(&example(), role);
        assert_eq!(about(&found.kept), "rollouts.argoproj.io");
        assert_eq!(about(&found.refused), "applications.argoproj.io, helmcharts.helm.cattle.io");
        assert_eq!(unneeded_rules(&before, role), UnneededRules::default(), "the classes are named");
    }

    #[test]
    fn every_rule_has_its_reason() {
        for role in manifests(&example()).iter().filter(|manifest| manifest["rules"].is_array()) {
            let why = role["metadata"]["annotations"][REASON_ANNOTATION].as_str().expect("reasons");
            assert_eq!(Some(why.lines().count()), role["rules"].as_array().map(Vec::len));
        }
    }

    #[test]
    fn in_openshift_the_agent_may_start_privileged_pods_only_among_the_movers() {
        let mut agent = example();
        (agent.site.openshift, agent.moves.moves) = (true, true);
        let bound = |role: &str| {
            let bindings = manifests(&agent).into_iter().filter(|manifest| manifest["roleRef"]["name"] == role);
            bindings.map(|binding| json!([binding["kind"], binding["metadata"]["namespace"]])).collect::<Vec<_>>()
        };
        assert_eq!(bound(NON_ROOT_CONSTRAINT), [json!(["ClusterRoleBinding", null])]);
        assert_eq!(bound(PRIVILEGED_CONSTRAINT), [json!(["RoleBinding", MOVER_NAMESPACE])]);
    }
}
