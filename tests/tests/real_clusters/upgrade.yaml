# Two versions of a web application, and two tenants. The policy lets a tenant move again at once, for any gain.
apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec:
  silentAfter: 1h
  moves: {maxStop: 1h}
  plans: {rest: 0s, bar: {perMove: 0, perGib: 0, perStopSecond: 0}}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: journal}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {version: {enum: [one], default: one}}}
  requests: {cpu: 200m, memory: 96Mi, pods: 2, largestPod: {cpu: 10m, memory: 32Mi}}
  volumes: [{name: data, size: 64Mi, storage: fast}]
  network: {expose: {service: web, port: 80, timeout: 5m}}
  podSecurity: restricted
  manifests: [upgrade/*.yaml]
  retain: 1h
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: journal}
spec:
  version: 2.0.0
  values: {additionalProperties: false, properties: {version: {enum: [two], default: two}}}
  requests: {cpu: 200m, memory: 96Mi, pods: 2, largestPod: {cpu: 10m, memory: 32Mi}}
  volumes: [{name: data, size: 64Mi, storage: fast}]
  network: {expose: {service: web, port: 80, timeout: 5m}}
  podSecurity: restricted
  manifests: [upgrade/*.yaml]
  retain: 1h
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: journal-a}
spec: {owner: rival-ag, class: journal@1.0.0, hostnames: [journal-a.example]}
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: journal-b}
spec: {owner: rival-ag, class: journal@1.0.0, hostnames: [journal-b.example]}
