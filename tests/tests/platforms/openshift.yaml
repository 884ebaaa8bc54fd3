# Gives each pod of a tenant a user that no image knows, unless the pod names a user.
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicy
metadata: {name: users}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    namespaceSelector: {matchExpressions: [{key: roadstead.dev/tenant, operator: Exists}]}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  matchConditions: [{name: no-user, expression: "!has(object.spec.securityContext.runAsUser)"}]
  mutations:
  - patchType: JSONPatch
    jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/spec/securityContext/runAsUser', value: 1000680000}]"}
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicyBinding
metadata: {name: users}
spec: {policyName: users}
---
apiVersion: v1
kind: Namespace
metadata: {name: openshift-dns}
---
# Listens on the port of OpenShift's DNS, and on a port that tenants must not reach.
apiVersion: apps/v1
kind: Deployment
metadata: {name: dns, namespace: openshift-dns}
spec:
  selector: {matchLabels: {app: dns}}
  template:
    metadata: {labels: {app: dns}}
    spec:
      containers:
      - {name: dns, image: "testbed.local/guest:1", args: [serve, ":5353", /log]}
      - {name: metrics, image: "testbed.local/guest:1", args: [serve, ":9154", /log]}
