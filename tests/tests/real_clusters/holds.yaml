# A web tenant that needs five seconds to stop, so that a test can act while its requests are held.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: slow}
spec:
  version: 1.0.0
  requests: {cpu: 20m, memory: 64Mi, pods: 1, largestPod: {cpu: 20m, memory: 64Mi}}
  volumes: [{name: data, size: 64Mi, storage: fast}]
  network: {expose: {service: web, port: 80, timeout: 5m}, open: [{service: direct, port: 81, from: anywhere}]}
  podSecurity: restricted
  manifests: [holds/*.yaml]
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: slow}
spec: {owner: rival-ag, class: slow@1.0.0, hostnames: [slow.example]}
---
# A web tenant without volumes. On any port but 8080, its pods never become ready.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: plain}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {port: {type: integer, default: 8080}}}
  requests: {cpu: 20m, memory: 64Mi, pods: 2, largestPod: {cpu: 10m, memory: 32Mi}}
  network: {expose: {service: web, port: 80, timeout: 5m}}
  podSecurity: restricted
  manifests: [plain/*.yaml]
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: plain}
spec: {owner: rival-ag, class: plain@1.0.0, hostnames: [plain.example]}
