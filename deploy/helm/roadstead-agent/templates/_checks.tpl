{{/* Refuses values with which the agent could not work. */}}
{{- define "agent.check" }}
  {{- $values := .Values }}
  {{- if not (.Files.Get "join/base.json") }}
    {{- fail "this folder holds only the chart's sources: install the archive that `cargo xtask dist` writes" }}
  {{- end }}
  {{- if eq .Release.Namespace "roadstead-system" }}
    {{- fail "the chart creates roadstead-system with its Pod Security level: keep the release in another namespace, as with --namespace kube-system" }}
  {{- end }}
  {{- if not $values.cluster }}
    {{- fail "set cluster to the name in the cluster's document" }}
  {{- end }}
  {{- if not $values.servers }}
    {{- fail "set servers to the addresses of the replicas, as in {r1.example.com:7420}" }}
  {{- end }}
  {{- if and $values.token $values.certificateSecret }}
    {{- fail "set either token or certificateSecret, not both" }}
  {{- end }}
  {{- if and $values.token (not $values.authorities) }}
    {{- fail "token needs authorities, as with --set-file authorities=pki/ca-bundle.crt" }}
  {{- end }}
  {{- if and $values.ingress $values.gateway }}
    {{- fail "set either ingress or gateway, not both" }}
  {{- end }}
  {{- range $values.extraArgs }}
    {{- $flag := first (splitList "=" .) }}
    {{- $value := get (dict "--ingress" "ingress" "--gateway" "gateway" "--cluster-issuer" "clusterIssuer" "--allow-logs" "allowLogs" "--moves" "moves" "--kubelet-folder" "kubeletFolder" "--shared-storage" "sharedStorage") $flag }}
    {{- if $value }}
      {{- fail (printf "%s in extraArgs would not change the agent's rights: set the value %s instead" $flag $value) }}
    {{- end }}
    {{- if and (eq $flag "--copy-relay") (or $values.copyRelay (not $values.moves)) }}
      {{- fail "--copy-relay in extraArgs would not change the agent's rights: set the value copyRelay instead" }}
    {{- end }}
  {{- end }}
  {{- range $group, $_ := $values.classes.customResources }}
    {{- if or (not (contains "." $group)) (hasSuffix ".k8s.io" $group) }}
      {{- fail (printf "classes.customResources: %q is not the API group of a custom resource; remove it" $group) }}
    {{- end }}
  {{- end }}
{{- end }}
