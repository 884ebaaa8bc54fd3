{{/* The labels of all objects. They also select the pods. */}}
{{- define "roadstead.labels" -}}
{app.kubernetes.io/name: roadstead, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* The domain in which each replica has the name of its pod. */}}
{{- define "roadstead.domain" -}}
{{ .Release.Name }}-replicas.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "roadstead.image" -}}
{{ .Values.image | default (print "roadstead:" .Chart.AppVersion) | quote }}
{{- end }}

{{/* The fields that both containers of a replica have. */}}
{{- define "roadstead.container" -}}
image: {{ include "roadstead.image" . }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: pki, mountPath: /pki, readOnly: true}
{{- end }}
