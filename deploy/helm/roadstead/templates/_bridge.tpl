{{/* The spec of the bridge's pod, without the value bridge.podSpec. */}}
{{- define "roadstead.bridgePod" -}}
{{- $name := .Release.Name }}
{{- $domain := include "roadstead.domain" . }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
serviceAccountName: {{ $name }}-bridge
automountServiceAccountToken: true
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
containers:
  - name: bridge
    image: {{ include "roadstead.image" . }}
    command: [roadstead, bridge]
    args:
      {{- range $namespace, $owners := .Values.bridge.namespaces }}
      - {{ print "--namespace=" $namespace "=" (join "," $owners) | quote }}
      {{- end }}
      {{- range until 3 }}
      - --server={{ $name }}-{{ . }}.{{ $domain }}:7420
      {{- end }}
      - --ca=/pki/ca.crt
      - --cert=/pki/bridge.crt
      - --key=/pki/bridge.key
    resources: {{ .Values.bridge.resources | default dict | toJson }}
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
        - secret:
            {{- if .Values.certificates.secret }}
            name: {{ quote .Values.certificates.secret }}
            items: [{key: bridge.crt, path: bridge.crt}, {key: bridge.key, path: bridge.key}, {key: ca.crt, path: ca.crt}]
            {{- else }}
            name: {{ $name }}-bridge
            items: [{key: tls.crt, path: bridge.crt}, {key: tls.key, path: bridge.key}, {key: ca.crt, path: ca.crt}]
            {{- end }}
{{- end }}
