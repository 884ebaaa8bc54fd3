# A web tenant with two hostnames. Its pod also needs three certificates that the class orders itself.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: portal}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 32Mi, pods: 1, largestPod: {cpu: 10m, memory: 32Mi}}
  volumes: [{name: data, size: 64Mi, storage: fast}]
  secrets:
  - {name: broker, createdBy: Certificate/broker}
  - {name: devices, createdBy: Certificate/devices, moves: true}
  - {name: client, createdBy: Certificate/client}
  network: {expose: {service: web, port: 80, https: true}}
  podSecurity: restricted
  manifests: [certificates/portal.yaml]
  retain: 1h
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: portal}
spec: {owner: acme-gmbh, class: portal@1.0.0, hostnames: [early.acme.example, late.acme.example]}
