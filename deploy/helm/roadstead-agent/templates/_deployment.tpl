{{/* Writes the values into the Deployment of join/base.json. Takes a dict with `deployment`, `values`, `image` and `moves`. */}}
{{- define "agent.configure" }}
  {{- $values := .values }}
  {{- $pod := .deployment.spec.template.spec }}
  {{- $container := first $pod.containers }}
  {{- $volume := first $pod.volumes }}

  {{- $args := list (print "--cluster=" $values.cluster) }}
  {{- range $values.servers }}
    {{- $args = append $args (print "--server=" .) }}
  {{- end }}
  {{- if $values.certificateSecret }}
    {{- $args = concat $args (list "--cert=/pki/tls.crt" "--key=/pki/tls.key" "--ca=/pki/ca.crt") }}
    {{- $_ := set $volume.secret "secretName" $values.certificateSecret }}
  {{- else }}
    {{- $args = concat $args (list "--identity-secret=roadstead-agent-identity" "--token-file=/join/token" "--ca=/join/ca.crt") }}
    {{- /* Optional, because the Secret can be deleted after the token was used. */}}
    {{- $_ := mergeOverwrite $volume (dict "name" "join" "secret" (dict "secretName" "roadstead-agent-join" "optional" true)) }}
    {{- $_ := mergeOverwrite (first $container.volumeMounts) (dict "name" "join" "mountPath" "/join") }}
  {{- end }}
  {{- $args = append $args (print "--probe-image=" .image) }}
  {{- with $values.region }}{{ $args = append $args (print "--region=" .) }}{{ end }}
  {{- range $kind, $class := $values.storage }}
    {{- $args = append $args (printf "--storage=%s=%s" $kind $class) }}
  {{- end }}
  {{- with $values.ingress }}{{ $args = append $args (print "--ingress=" .) }}{{ end }}
  {{- with $values.gateway }}{{ $args = append $args (print "--gateway=" .) }}{{ end }}
  {{- with $values.clusterIssuer }}{{ $args = append $args (print "--cluster-issuer=" .) }}{{ end }}
  {{- with $values.pullSecret }}
    {{- $args = append $args (print "--pull-secret=" .) }}
    {{- $_ := set $pod "imagePullSecrets" (list (dict "name" .)) }}
  {{- end }}
  {{- if $values.allowLogs }}{{ $args = append $args "--allow-logs" }}{{ end }}
  {{- if .moves }}{{ $args = append $args "--moves" }}{{ end }}
  {{- with $values.copyRelay }}{{ $args = append $args (print "--copy-relay=" .) }}{{ end }}
  {{- with $values.kubeletFolder }}{{ $args = append $args (print "--kubelet-folder=" .) }}{{ end }}
  {{- range $values.sharedStorage }}{{ $args = append $args (print "--shared-storage=" .) }}{{ end }}

  {{- $_ := set $container "args" (concat $args $values.extraArgs) }}
  {{- $_ := set $container "image" .image }}
  {{- with $values.env }}{{ $_ := set $container "env" . }}{{ end }}
  {{- with $values.resources }}{{ $_ := set $container "resources" . }}{{ end }}
  {{- $_ := mergeOverwrite $pod $values.podSpec }}
{{- end }}
