{{- /*
All objects of the agent. join/base.json has the objects that `roadstead join` prints without options. Each other file of join/ has the
objects that one option adds or replaces, and the rules that it adds to the ClusterRole.
*/}}
{{- include "agent.check" . }}
{{- $values := .Values }}
{{- $image := $values.image | default (print "roadstead:" .Chart.AppVersion) }}
{{- /* In the admission policy, the folder is part of a regular expression. */}}
{{- $folder := $values.kubeletFolder | default "/var/lib/kubelet" | replace "." "[.]" }}
{{- /* The drivers are a list within a JSON string. */}}
{{- $drivers := join `\",\"` $values.sharedStorage }}
{{- $moves := or $values.moves $values.copyRelay $drivers }}
{{- $options := dict "ingress" $values.ingress "gateway" $values.gateway "logs" $values.allowLogs "privileged" (and $values.allowPrivileged (not $moves)) }}
{{- /* The file for shared storage also has everything for moves. Moves and privileged pods change the same policy. */}}
{{- $_ := set $options (print (ternary "moves" "shared-storage" (empty $drivers)) (ternary "" "-privileged" (empty $values.allowPrivileged))) $moves }}
{{- $_ := set $options (ternary "issuer" "issuer-with-gateway" (empty $values.gateway)) $values.clusterIssuer }}
{{- $files := list "base" }}
{{- range $option, $isSet := merge $options (omit $values.classes "customResources") }}
  {{- if $isSet }}{{ $files = append $files $option }}{{ end }}
{{- end }}

{{- $objects := dict }}
{{- $rules := list }}
{{- range $files }}
  {{- $file := $.Files.Get (printf "join/%s.json" .) | replace "image-placeholder" $image | replace "/kubelet-placeholder" $folder }}
  {{- $file = $file | replace "driver-placeholder" $drivers | mustFromJson }}
  {{- range $file.objects }}
    {{- $_ := set $objects (printf "%s/%s/%s" .kind (.metadata.namespace | default "") .metadata.name) . }}
  {{- end }}
  {{- $rules = concat $rules ($file.rules | default list) }}
{{- end }}

{{- range $group, $resources := $values.classes.customResources }}
  {{- $rule := dict "apiGroups" (list $group) "resources" $resources "verbs" (list "get" "list" "watch" "create" "patch" "delete") }}
  {{- $rules = append $rules (dict "rule" $rule "why" (printf "%s of %s: a kind that classes bring" (join ", " $resources) $group)) }}
{{- end }}
{{- $role := get $objects "ClusterRole//roadstead-agent" }}
{{- range uniq $rules }}
  {{- $_ := set $role "rules" (append $role.rules .rule) }}
  {{- $_ := set $role.metadata.annotations "roadstead.dev/why" (print (get $role.metadata.annotations "roadstead.dev/why") .why "\n") }}
{{- end }}

{{- $deployment := get $objects "Deployment/roadstead-system/roadstead-agent" }}
{{- include "agent.configure" (dict "deployment" $deployment "values" $values "image" $image "moves" $moves) }}

{{- range $objects }}
---
{{ toYaml . }}
{{- end }}
{{- with $values.token }}
---
apiVersion: v1
kind: Secret
metadata:
  name: roadstead-agent-join
  namespace: roadstead-system
  labels: {{ toJson $deployment.metadata.labels }}
type: Opaque
data:
  token: {{ trim . | b64enc }}
  ca.crt: {{ b64enc $values.authorities }}
{{- end }}
