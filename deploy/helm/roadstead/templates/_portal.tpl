{{/* The labels of the portal's objects. They differ from those of the replicas, so that the replicas' Services select no portal. */}}
{{- define "roadstead.portalLabels" -}}
{app.kubernetes.io/name: roadstead-portal, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* The spec of a portal's pod, without the value portal.podSpec. */}}
{{- define "roadstead.portalPod" -}}
{{- $name := .Release.Name }}
{{- $domain := include "roadstead.domain" . }}
{{- $portal := .Values.portal }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty $portal.tlsSecret) }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ include "roadstead.portalLabels" . }}
containers:
  - name: portal
    image: {{ include "roadstead.image" . }}
    command: [roadstead, portal]
    args:
      - --listen=[::]:7423
      - --listen-metrics=[::]:7424
      {{- range until 3 }}
      - --server={{ $name }}-{{ . }}.{{ $domain }}:7420
      {{- end }}
      - --ca=/pki/ca.crt
      - --issuer-cert=/pki/portal.crt
      - --issuer-key=/pki/portal.key
      {{- if $portal.tlsSecret }}
      - --tls-cert=/pki/tls.crt
      - --tls-key=/pki/tls.key
      {{- else }}
      - --behind-entry
      {{- end }}
      {{- if $portal.loginsSecret }}
      - --logins=/pki/logins.yaml
      {{- end }}
      {{- range $portal.extraArgs }}
      - {{ quote . }}
      {{- end }}
    ports:
      - {name: portal, containerPort: 7423}
      - {name: metrics, containerPort: 7424}
    readinessProbe:
      httpGet: {path: /readyz, port: portal, scheme: {{ $scheme }}}
      periodSeconds: 2
      failureThreshold: 3
    resources: {{ $portal.resources | default dict | toJson }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    volumeMounts:
      - {name: pki, mountPath: /pki, readOnly: true}
volumes:
  - name: pki
    projected:
      defaultMode: 288 # 0440
      sources:
        # The portal faces callers, so it gets no key of the replicas.
        - secret:
            {{- if .Values.certificates.secret }}
            name: {{ quote .Values.certificates.secret }}
            items: [{key: portal.crt, path: portal.crt}, {key: portal.key, path: portal.key}, {key: ca.crt, path: ca.crt}]
            {{- else }}
            name: {{ $name }}-portal-issuer
            items: [{key: tls.crt, path: portal.crt}, {key: tls.key, path: portal.key}, {key: ca.crt, path: ca.crt}]
            {{- end }}
        {{- with $portal.tlsSecret }}
        - secret:
            name: {{ quote . }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
        {{- with $portal.loginsSecret }}
        - secret:
            name: {{ quote . }}
            items: [{key: logins.yaml, path: logins.yaml}]
        {{- end }}
{{- end }}
