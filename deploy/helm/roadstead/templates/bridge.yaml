{{- /* The bridge creates its CustomResourceDefinition itself, so `helm uninstall` deletes no object of the kind Tenant. */}}
{{- $bridge := .Values.bridge | default dict }}
{{- if $bridge.namespaces }}
{{- $name := print .Release.Name "-bridge" }}
{{- $labels := dict "app.kubernetes.io/name" "roadstead-bridge" "app.kubernetes.io/instance" .Release.Name | toJson }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ $labels }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
rules:
  # Objects in a namespace without owners get a status too, which says so.
  - {apiGroups: [roadstead.dev], resources: [tenants, tenants/status], verbs: [list, watch, patch]}
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [tenants.roadstead.dev]
    verbs: [get, create, patch]
  # A confirmation of deletion does not count in a namespace that is being deleted.
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ $labels }}
spec:
  replicas: 1
  # Two bridges with different owners would overwrite each other's statuses.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- mergeOverwrite (include "roadstead.bridgePod" . | fromYaml) ($bridge.podSpec | default dict) | toYaml | nindent 6 }}
{{- end }}
