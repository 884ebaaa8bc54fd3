{{- /* After `helm upgrade --reuse-values` from an earlier chart, values of `portal` may be missing, so each has its default here too. */}}
{{- $portal := .Values.portal | default dict }}
{{- if $portal.enabled }}
{{- if eq (empty $portal.tlsSecret) (not $portal.behindEntry) }}
{{- fail "set either portal.tlsSecret to a Secret with tls.crt and tls.key, or portal.behindEntry=true" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-portal
  namespace: {{ .Release.Namespace }}
  labels: {{ include "roadstead.portalLabels" . }}
spec:
  replicas: {{ dig "replicas" 2 $portal }}
  selector:
    matchLabels: {{ include "roadstead.portalLabels" . }}
  template:
    metadata:
      labels: {{ include "roadstead.portalLabels" . }}
    spec:
      {{- mergeOverwrite (include "roadstead.portalPod" . | fromYaml) ($portal.podSpec | default dict) | toYaml | nindent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-portal
  namespace: {{ .Release.Namespace }}
  labels: {{ include "roadstead.portalLabels" . }}
  annotations: {{ dig "service" "annotations" dict $portal | toJson }}
spec:
  type: {{ dig "service" "type" "ClusterIP" $portal }}
  selector: {{ include "roadstead.portalLabels" . }}
  ports:
    - {name: portal, port: 7423, targetPort: portal}
{{- end }}
