//! Admission policies for the agent's service account. They allow the account to write in tenants' namespaces, and to write a few objects
//! in the agent's own namespace. RBAC cannot select namespaces by label. This module also creates a priority level, which gives the agent's
//! requests their own queues in the API server.
//!
//! The API server evaluates a policy for every matching write of every client, and most writes are made by Kubernetes' controllers in
//! tenants' namespaces. So the rules are split into two policies: [`OUTSIDE`] excludes these namespaces by a selector, and [`KINDS`] covers
//! all namespaces but only three kinds of objects.

use roadstead_agent::kube::copies::MoveSettings;
use roadstead_agent::kube::copies::manifests::{CAPABILITIES, COMMAND, MOVER_NAMESPACE};
use roadstead_agent::kube::{DISK_LABEL, KEY_SECRET, PULL_SECRET_TYPE, SHARED_PORTS};
use roadstead_agent::probe::{DIALER, LISTENER};
use roadstead_class::{ADOPTED_LABEL, GATE_NAMESPACE, PULL_SECRET, SYSTEM_NAMESPACES, TENANT_LABEL};
use serde_json::{Value, json};

use super::names::{AGENT, IDENTITY_SECRET, MANAGER, NAMESPACE, REASON_ANNOTATION, labels};

/// Resources that the agent writes in its own namespace.
const OWN_RESOURCES: &str = "['leases', 'configmaps']";
/// Resources that it writes in the namespace of the shared gate.
const GATE_RESOURCES: &str = "['deployments', 'poddisruptionbudgets', 'networkpolicies']";
/// Concurrency shares of the agent's priority level. For comparison: Kubernetes' own levels have 30 shares for system accounts, and 20 and
/// 100 shares for other clients.
const SHARES: u32 = 20;

/// Name of the policy for everything outside of tenants' namespaces.
const OUTSIDE: &str = AGENT;
/// Name of the policy for namespaces, role bindings and EndpointSlices.
pub const KINDS: &str = "roadstead-agent-kinds";

/// Pod Security levels that tenants' namespaces may enforce, as a CEL list.
const LEVELS: &str = "['restricted', 'baseline']";
/// The list that replaces [`LEVELS`] if classes may have `podSecurity: privileged`.
const ALL_LEVELS: &str = "['restricted', 'baseline', 'privileged']";

/// Whether an existing policy [`KINDS`] allows classes with `podSecurity: privileged`.
#[must_use]
pub fn is_privileged(policy: &Value) -> bool {
    policy["spec"]["validations"].to_string().contains(ALL_LEVELS)
}

/// The policies, their bindings, and the account's flow schemas. The order matters for upgrades: in earlier versions, the policy
/// [`OUTSIDE`] contained all rules, so the policy [`KINDS`] must exist before rules are removed from [`OUTSIDE`].
#[must_use]
pub fn manifests(privileged: bool, moves: Option<&MoveSettings>) -> Vec<Value> {
    vec![
        policy_of_kinds(privileged, moves.is_some()),
        binding(KINDS),
        policy_outside(moves),
        binding(OUTSIDE),
        priority(),
        flow(),
        flow_of_leases(),
    ]
}

/// A validation: an expression that must be true, and the message for requests that violate it.
fn check(expression: &str, message: &str) -> Value {
    json!({"expression": expression, "message": message, "reason": "Forbidden"})
}

/// An expression for the value of an object's tenant label. The value is empty if the object has no such label.
fn label_of(object: &str) -> String {
    format!(
        "{object} != null && has({object}.metadata.labels) && '{TENANT_LABEL}' in {object}.metadata.labels ? \
         {object}.metadata.labels['{TENANT_LABEL}'] : ''"
    )
}

/// A policy for requests of the agent's account that match `constraints`.
fn policy(name: &str, why: &str, constraints: &Value, variables: &Value, validations: &[Value]) -> Value {
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicy",
        "metadata": {"name": name, "labels": labels(), "annotations": {REASON_ANNOTATION: why}},
        "spec": {
            "failurePolicy": "Fail",
            "matchConstraints": constraints,
            "matchConditions": [{
                "name": "only-the-agent",
                "expression": format!("request.userInfo.username == 'system:serviceaccount:{NAMESPACE}:{AGENT}'"),
            }],
            "variables": variables,
            "validations": validations,
        },
    })
}

/// A rule that matches every operation on `resources`.
fn rule(group: &str, resources: &[&str]) -> Value {
    json!({"apiGroups": [group], "apiVersions": ["*"], "resources": resources, "operations": ["CREATE", "UPDATE", "DELETE", "CONNECT"]})
}

/// The policy [`KINDS`]. The agent may write tenants' namespaces but no other namespaces, and may bind Roles but no ClusterRoles.
fn policy_of_kinds(privileged: bool, moves: bool) -> Value {
    let levels = if privileged { ALL_LEVELS } else { LEVELS };
    let level = "pod-security.kubernetes.io/enforce";
    let variables = json!([
        {"name": "isNamespace", "expression": "request.resource.group == '' && request.resource.resource == 'namespaces'"},
        {"name": "tenant", "expression": label_of("object")},
        {"name": "tenantBefore", "expression": label_of("oldObject")},
        // The name of a tenant's namespace ends with the tenant's UID, so no other namespace can get a valid tenant label.
        {"name": "hasNameOfLabel", "expression": "variables.tenant.matches('^[0-9a-f]{16}$') && object.metadata.name.endsWith('-' + variables.tenant)"},
        {
            "name": "isManagedByAgent",
            "expression": format!(
                "oldObject != null && has(oldObject.metadata.managedFields) && oldObject.metadata.managedFields.exists(f, f.manager == '{MANAGER}')"
            ),
        },
    ]);
    // An adopted tenant keeps its namespace's name when it moves here. An existing namespace with this name stays out of reach.
    let is_adopted = format!(
        " || (variables.tenant != '' && '{ADOPTED_LABEL}' in object.metadata.labels && \
         object.metadata.labels['{ADOPTED_LABEL}'] == object.metadata.name && !object.metadata.name.matches('^({})'))",
        SYSTEM_NAMESPACES.join("|")
    );
    let validations = [
        check(
            "!variables.isNamespace || !has(request.subResource) || request.subResource == ''",
            "The agent may not change finalizers or the status of namespaces: `kubectl describe namespace` shows why the namespace is not deleted.",
        ),
        check(
            &format!(
                "!variables.isNamespace || request.operation != 'CREATE' || variables.hasNameOfLabel{}",
                if moves { &is_adopted } else { "" }
            ),
            &format!(
                "The agent creates tenants' namespaces only. Their label {TENANT_LABEL} is the tenant's UID, and their name ends with it. Use \
                 another account for other namespaces."
            ),
        ),
        // Allows the agent to restore a tenant label that was removed by hand.
        check(
            "!variables.isNamespace || request.operation == 'CREATE' || variables.tenantBefore != '' || \
             (request.operation == 'UPDATE' && variables.hasNameOfLabel && variables.isManagedByAgent)",
            &format!(
                "This namespace is no tenant's: the agent neither changes nor deletes it. The label {TENANT_LABEL} cannot be added to an existing \
                 namespace. Use another account for this namespace."
            ),
        ),
        check(
            "!variables.isNamespace || request.operation != 'UPDATE' || variables.tenantBefore == '' || variables.tenant == variables.tenantBefore",
            &format!(
                "The label {TENANT_LABEL} of a tenant's namespace stays as it is. To remove the namespace, delete the tenant: roadstead delete \
                 tenant NAME."
            ),
        ),
        check(
            &format!(
                "!variables.isNamespace || request.operation == 'DELETE' || (has(object.metadata.labels) && '{level}' in object.metadata.labels \
                 && object.metadata.labels['{level}'] in {levels})"
            ),
            &format!(
                "A tenant's namespace enforces a Pod Security level out of {levels}: change podSecurity in the class, or allow privileged classes \
                 with roadstead join --allow-privileged."
            ),
        ),
        check(
            "request.resource.group != 'rbac.authorization.k8s.io' || request.resource.resource != 'rolebindings' || \
             request.operation == 'DELETE' || object.roleRef.kind == 'Role'",
            "The agent binds Roles of the tenant's own namespace only, not ClusterRoles: add a Role to the class.",
        ),
        // A policy cannot look up the address of a pod. With these ports, a slice at least reaches no server of a node.
        check(
            &format!(
                "request.resource.resource != 'endpointslices' || \
                 (request.name.matches('-roadstead-ipv[46]$') && (request.operation == 'DELETE' || \
                 (object.ports.all(p, p.port >= {} && p.port < {}) && \
                 (!has(object.endpoints) || object.endpoints == null || object.endpoints.all(e, has(e.targetRef) && e.targetRef.namespace == '{GATE_NAMESPACE}')))))",
                SHARED_PORTS.start, SHARED_PORTS.end
            ),
            "The agent writes only the EndpointSlices that lead to the shared gate: create other slices with another account.",
        ),
    ];
    let why = format!("prevents {AGENT} from taking over other namespaces, and from giving tenants rights outside of their namespace");
    let rules = [
        rule("", &["namespaces", "namespaces/*"]),
        rule("rbac.authorization.k8s.io", &["rolebindings"]),
        rule("discovery.k8s.io", &["endpointslices"]),
    ];
    policy(KINDS, &why, &json!({"resourceRules": rules}), &variables, &validations)
}

/// An expression for requests about the pods that copy tenants' volumes. Such a pod runs only the mover, has no service account token, and mounts no
/// folder of its node except the volumes of other pods.
fn own_mover(moves: &MoveSettings) -> String {
    let folder = moves.kubelet_folder.replace('.', "[.]");
    let image = json!(moves.image);
    let capabilities = json!(CAPABILITIES);
    let command = COMMAND.map(|word| format!("'{word}'")).join(", ");
    format!(
        "request.namespace == '{MOVER_NAMESPACE}' && request.resource.group == '' && request.resource.resource == 'pods' && \
         (request.operation == 'DELETE' || (request.operation == 'CONNECT' && request.subResource == 'portforward') || \
         (request.operation == 'CREATE' && (!has(request.subResource) || request.subResource == '') && \
         has(object.spec.automountServiceAccountToken) && !object.spec.automountServiceAccountToken && !has(object.spec.initContainers) && \
         !(has(object.spec.hostNetwork) && object.spec.hostNetwork) && !(has(object.spec.hostPID) && object.spec.hostPID) && \
         !(has(object.spec.hostIPC) && object.spec.hostIPC) && \
         object.spec.containers.all(c, c.image == {image} && has(c.command) && c.command == [{command}] && !has(c.env) && !has(c.envFrom) && \
         !has(c.lifecycle) && !has(c.startupProbe) && !has(c.livenessProbe) && !has(c.readinessProbe) && \
         has(c.securityContext) && !(has(c.securityContext.privileged) && c.securityContext.privileged) && \
         c.securityContext.?capabilities.?drop.orValue([]) == ['ALL'] && \
         c.securityContext.?capabilities.?add.orValue([]).all(name, name in {capabilities})) && \
         object.spec.volumes.all(v, has(v.emptyDir) || \
         (has(v.hostPath) && v.hostPath.path.matches('^{folder}/pods/[0-9a-f-]+/volumes(/kubernetes[.]io~(csi/[a-z0-9][a-z0-9.-]*|empty-dir/scratch))?$')))))"
    )
}

/// An expression for requests about the PersistentVolumes of shared disks. Such a PersistentVolume belongs to one of these CSI drivers and
/// to a claim in a tenant's namespace. The agent creates and deletes it only with the reclaim policy `Retain`, and never gives it to another
/// claim.
fn own_disk(drivers: &[String]) -> String {
    let drivers = json!(drivers);
    let is_of_tenant = |volume: &str| {
        format!(
            "has({volume}.spec.csi) && {volume}.spec.csi.driver in {drivers} && has({volume}.spec.claimRef) && \
             {volume}.spec.claimRef.namespace.matches('-[0-9a-f]{{16}}$')"
        )
    };
    let is_retained = |volume: &str| {
        format!(
            "{volume}.spec.persistentVolumeReclaimPolicy == 'Retain' && has({volume}.metadata.labels) && \
             '{DISK_LABEL}' in {volume}.metadata.labels && {volume}.spec.claimRef.namespace.endsWith('-' + {volume}.metadata.labels['{DISK_LABEL}'])"
        )
    };
    let (new, old) = (is_of_tenant("object"), is_of_tenant("oldObject"));
    format!(
        "request.resource.group == '' && request.resource.resource == 'persistentvolumes' && \
         (!has(request.subResource) || request.subResource == '') && \
         ((request.operation == 'CREATE' && {new} && {}) || (request.operation == 'DELETE' && {old} && {}) || \
         (request.operation == 'UPDATE' && {old} && {new} && object.spec.claimRef == oldObject.spec.claimRef))",
        is_retained("object"),
        is_retained("oldObject"),
    )
}

/// The policy [`OUTSIDE`]. Outside of tenants' namespaces, the agent may write only a few objects in its own namespace.
fn policy_outside(moves: Option<&MoveSettings>) -> Value {
    let mut variables = json!([
        // The check of the type excludes Secrets into which Kubernetes would write the token of a service account.
        {
            "name": "isOwnCertificate",
            "expression": format!(
                "request.namespace == '{NAMESPACE}' && request.resource.group == '' && request.resource.resource == 'secrets' && \
                 request.operation in ['CREATE', 'UPDATE'] && request.name == '{IDENTITY_SECRET}' && object.type == 'kubernetes.io/tls'"
            ),
        },
        // The agent can neither replace nor delete the key for tenants' secrets.
        {
            "name": "isOwnKey",
            "expression": format!(
                "request.namespace == '{NAMESPACE}' && request.resource.group == '' && request.resource.resource == 'secrets' && \
                 request.operation == 'CREATE' && request.name == '{KEY_SECRET}' && object.type == 'Opaque'"
            ),
        },
        // Probe pods must not mount anything, such as the Secrets of this namespace, and must have no service account token.
        {
            "name": "isOwnProbe",
            "expression": format!(
                "request.namespace == '{NAMESPACE}' && request.resource.group == '' && request.resource.resource == 'pods' && \
                 (!has(request.subResource) || request.subResource == '') && request.name in ['{LISTENER}', '{DIALER}'] && \
                 (request.operation == 'DELETE' || (request.operation == 'CREATE' && !has(object.spec.volumes) && \
                 has(object.spec.automountServiceAccountToken) && !object.spec.automountServiceAccountToken && \
                 object.spec.containers.all(c, !has(c.env) && !has(c.envFrom)) && !has(object.spec.initContainers)))"
            ),
        },
        {
            "name": "isOfSharedGate",
            "expression": format!(
                "request.namespace == '{GATE_NAMESPACE}' && (request.resource.resource in {GATE_RESOURCES} || \
                 (request.resource.resource == 'pods' && request.operation == 'CONNECT' && request.subResource == 'portforward') || \
                 (request.resource.resource == 'secrets' && request.operation != 'DELETE' && request.name == '{PULL_SECRET}' && \
                 object.type == '{PULL_SECRET_TYPE}'))"
            ),
        },
    ]);
    let mut is_own_mover = "";
    if let (Some(moves), Some(variables)) = (moves, variables.as_array_mut()) {
        variables.push(json!({"name": "isOwnMover", "expression": own_mover(moves)}));
        let expression = format!(
            "request.namespace == '{MOVER_NAMESPACE}' && request.resource.group == '' && request.resource.resource == 'secrets' && \
             request.operation in ['CREATE', 'UPDATE'] && request.name == '{PULL_SECRET}' && object.type == '{PULL_SECRET_TYPE}'"
        );
        variables.push(json!({"name": "isMoversPullSecret", "expression": expression}));
        is_own_mover = " || variables.isOwnMover || variables.isMoversPullSecret";
    }
    let mut is_namespaced = "namespaceObject != null";
    if let (Some(moves), Some(variables)) = (moves.filter(|moves| !moves.shared_drivers.is_empty()), variables.as_array_mut()) {
        variables.push(json!({"name": "isOwnDisk", "expression": own_disk(&moves.shared_drivers)}));
        is_namespaced = "namespaceObject != null || variables.isOwnDisk";
    }
    let validations = [
        check(is_namespaced, "The agent writes no cluster-wide objects: create the object with another account."),
        check(
            &format!(
                "namespaceObject == null || (request.namespace == '{NAMESPACE}' && request.resource.resource in {OWN_RESOURCES}) || \
                 variables.isOwnCertificate || variables.isOwnKey || variables.isOwnProbe || variables.isOfSharedGate{is_own_mover}"
            ),
            &format!(
                "This namespace is no tenant's: the agent writes in namespaces with the label {TENANT_LABEL} only. Write the object with another \
                 account."
            ),
        ),
    ];
    let why = format!(
        "limits {AGENT} to its own namespace and to namespaces with the label {TENANT_LABEL}; RBAC cannot select namespaces by label"
    );
    let constraints = json!({
        "resourceRules": [rule("*", &["*/*"])],
        // The policy KINDS covers these resources.
        "excludeResourceRules": [rule("", &["namespaces", "namespaces/*"])],
        // The selector does not exclude objects without a namespace.
        "namespaceSelector": {"matchExpressions": [{"key": TENANT_LABEL, "operator": "DoesNotExist"}]},
    });
    policy(OUTSIDE, &why, &constraints, &variables, &validations)
}

pub(super) fn binding(policy: &str) -> Value {
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": {"name": policy, "labels": labels()},
        "spec": {"policyName": policy, "validationActions": ["Deny"]},
    })
}

fn priority() -> Value {
    let why = "gives the agent's requests their own queues; other clients may use half of its share while it is free";
    json!({
        "apiVersion": "flowcontrol.apiserver.k8s.io/v1",
        "kind": "PriorityLevelConfiguration",
        "metadata": {"name": AGENT, "labels": labels(), "annotations": {REASON_ANNOTATION: why}},
        "spec": {"type": "Limited", "limited": {
            "nominalConcurrencyShares": SHARES,
            "lendablePercent": 50,
            "limitResponse": {"type": "Queue", "queuing": {"queues": 32, "handSize": 4, "queueLengthLimit": 50}},
        }},
    })
}

fn flow_schema(name: &str, why: &str, level: &str, precedence: u32, rule: &Value) -> Value {
    json!({
        "apiVersion": "flowcontrol.apiserver.k8s.io/v1",
        "kind": "FlowSchema",
        "metadata": {"name": name, "labels": labels(), "annotations": {REASON_ANNOTATION: why}},
        "spec": {
            "priorityLevelConfiguration": {"name": level},
            "matchingPrecedence": precedence,
            // Queues by namespace, so that requests for one tenant do not wait behind requests for another tenant.
            "distinguisherMethod": {"type": "ByNamespace"},
            "rules": [{
                "subjects": [{"kind": "ServiceAccount", "serviceAccount": {"name": AGENT, "namespace": NAMESPACE}}],
                "resourceRules": [rule],
            }],
        },
    })
}

fn flow() -> Value {
    let all = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": true, "namespaces": ["*"]});
    flow_schema(AGENT, "assigns the agent's requests to its priority level", AGENT, 1000, &all)
}

fn flow_of_leases() -> Value {
    let leases = json!({"verbs": ["*"], "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "namespaces": [NAMESPACE]});
    let why = "keeps requests for the Lease from waiting behind the agent's other requests";
    flow_schema(&format!("{AGENT}-leases"), why, "leader-election", 900, &leases)
}
