{{- $name := .Release.Name }}
{{- with .Values.certificates.certManager }}
{{- if .enabled }}
{{- $issuer := .issuerRef | default (dict "kind" "Issuer" "name" $name) }}
{{- if not .issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-authority
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  secretName: {{ $name }}-authority
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
  commonName: Roadstead CA
  isCA: true
  duration: 87600h # ten years
  # With a new key, no existing certificate would be trusted any more.
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  ca: {secretName: {{ $name }}-authority}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-replica
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  secretName: {{ $name }}-replica
  issuerRef: {{ toJson $issuer }}
  commonName: replica:{{ $name }}
  uris: ["roadstead://replica/{{ $name }}"]
  dnsNames: [replica.roadstead]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
---
# With this certificate, the replicas sign agents' certificates, so that clusters can join with a token.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-issuer
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  secretName: {{ $name }}-issuer
  issuerRef: {{ toJson $issuer }}
  commonName: issuer:{{ $name }}
  uris: ["roadstead://issuer/{{ $name }}"]
  isCA: true
  usages: [digital signature, cert sign, client auth]
  # Keeps the issuer from signing certificates for servers.
  nameConstraints: {critical: true, permitted: {dnsDomains: [agents.invalid]}}
  # Agents' certificates last 30 days, and never outlive this certificate. So it is renewed 60 days before its end.
  duration: 4320h
  renewBefore: 1440h
  # The signing library reads only keys in this encoding.
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
{{- if ($.Values.backup | default dict).store }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-backup
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  secretName: {{ $name }}-backup
  issuerRef: {{ toJson $issuer }}
  commonName: operator:roadstead-backup
  uris: ["roadstead://operator/roadstead-backup"]
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
{{- end }}
{{- if ($.Values.bridge | default dict).namespaces }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-bridge
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  secretName: {{ $name }}-bridge
  issuerRef: {{ toJson $issuer }}
  commonName: client:roadstead-bridge
  uris: ["roadstead://client/roadstead-bridge"]
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
{{- end }}
{{- if ($.Values.portal | default dict).enabled }}
---
# With this certificate, the portal signs the certificates of its callers.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-portal-issuer
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.portalLabels" $ }}
spec:
  secretName: {{ $name }}-portal-issuer
  issuerRef: {{ toJson $issuer }}
  commonName: issuer:portal
  uris: ["roadstead://issuer/portal", "urn:roadstead:portal"]
  isCA: true
  usages: [digital signature, cert sign, client auth]
  nameConstraints: {critical: true, permitted: {dnsDomains: [agents.invalid]}}
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
{{- end }}
{{- range .admins }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-admin-{{ . }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "roadstead.labels" $ }}
spec:
  secretName: {{ $name }}-admin-{{ . }}
  issuerRef: {{ toJson $issuer }}
  commonName: admin:{{ . }}
  uris: ["roadstead://admin/{{ . }}"]
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8}
{{- end }}
{{- end }}
{{- end }}
