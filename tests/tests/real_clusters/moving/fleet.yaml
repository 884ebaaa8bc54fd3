# Two clusters, and the classes of the tenants that move between them.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: home, order: 1, policy: spread}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: red}
spec: {pool: home, provider: own, region: eu-1}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: blue}
spec: {pool: home, provider: own, region: us-1}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: nomad}
spec:
  version: 1.0.0
  requests: {cpu: 100m, memory: 192Mi, pods: 1, largestPod: {cpu: 50m, memory: 96Mi}}
  volumes: [{name: data, size: 1Gi, storage: fast}]
  secrets: [{name: db, generate: {password: 32}}]
  podSecurity: restricted
  manifests: [nomad/*.yaml]
  retain: 1h
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: herd}
spec:
  version: 1.0.0
  requests: {cpu: 50m, memory: 160Mi, pods: 3, largestPod: {cpu: 20m, memory: 64Mi}}
  volumes:
  - {name: own, size: 32Mi, storage: fast, accessMode: ReadWriteOncePod, perReplica: {of: StatefulSet/store, count: 2}}
  - {name: shared, size: 32Mi, storage: fast, accessMode: ReadWriteMany}
  - {name: old, size: 32Mi, storage: fast}
  secrets: [{name: old-key, generate: {key: 32}}, {name: lost-key, generate: {key: 32}}]
  podSecurity: baseline
  manifests: [herd/*.yaml]
  retain: 1h
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: herd}
spec:
  version: 2.0.0
  drops: [Volume/old]
  requests: {cpu: 60m, memory: 160Mi, pods: 4, largestPod: {cpu: 20m, memory: 64Mi}}
  volumes:
  - {name: own, size: 32Mi, storage: fast, accessMode: ReadWriteOncePod, perReplica: {of: StatefulSet/store, count: 2}}
  - {name: shared, size: 32Mi, storage: fast, accessMode: ReadWriteMany}
  podSecurity: baseline
  manifests: [herd/store.yaml, once.yaml]
  ready: {also: [Job/once=Complete]}
  retain: 1h
