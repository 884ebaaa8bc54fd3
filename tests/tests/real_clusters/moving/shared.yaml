# The two clusters with their common storage, and the class of the tenants that hand their disks over.
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: red}
spec: {pool: home, provider: own, region: eu-1, sharedStorage: [{driver: csi.testbed, name: cellar}]}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: blue}
spec: {pool: home, provider: own, region: us-1, sharedStorage: [{driver: csi.testbed, name: cellar}]}
---
# The test holds migrations in their stages and kills agents. Neither may abort a migration.
# A hand-over mostly waits for kubelets, and all tenants are in one shard. With the default of 5 moves at once, 50 tenants need ten waves.
apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec: {silentAfter: 1h, moves: {maxStop: 1h, atOnce: {cluster: 20, shard: 20}}}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: flock}
spec:
  version: 1.0.0
  requests: {cpu: 5m, memory: 32Mi, pods: 1, largestPod: {cpu: 5m, memory: 32Mi}}
  volumes: [{name: data, size: 32Mi, storage: fast}]
  secrets: [{name: key, generate: {key: 32}}]
  podSecurity: baseline
  manifests: [flock/*.yaml]
  retain: 1h
