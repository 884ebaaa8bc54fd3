# A web tenant with a hostname, a certificate, secrets of each kind, and ceded fields.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: guestbook}
spec:
  version: 1.0.0
  requests: {cpu: 50m, memory: 160Mi, pods: 5, largestPod: {cpu: 10m, memory: 32Mi}}
  volumes: [{name: data, size: 64Mi, storage: fast}]
  secrets:
  - {name: db, generate: {password: 32}, data: {user: guest}}
  - {name: app, data: {url: "sql://guest:{{ secrets.db.password }}@db/{{ tenant.name }}"}}
  - {name: api-tls, given: [tls.crt, tls.key], type: kubernetes.io/tls, optional: true}
  network: {expose: {service: web, port: 80, certificate: web-tls, timeout: 5m}}
  cede: [Deployment/worker:spec.replicas, Deployment/worker:spec.revisionHistoryLimit]
  podSecurity: restricted
  manifests: [guestbook/*.yaml]
  retain: 1h
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: guestbook}
spec: {owner: rival-ag, class: guestbook@1.0.0, hostnames: [guestbook.example]}
