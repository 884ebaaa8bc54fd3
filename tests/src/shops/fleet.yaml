# Two clusters with a common storage, and a class of the shop for each database.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: home, order: 1}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: red}
spec: {pool: home, provider: own, region: eu-1, sharedStorage: [{driver: csi.testbed, name: cellar}]}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: blue}
spec: {pool: home, provider: own, region: eu-1, sharedStorage: [{driver: csi.testbed, name: cellar}]}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: postgres}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {database: {enum: [postgres], default: postgres}}}
  requests: {cpu: 400m, memory: 768Mi, pods: 3, largestPod: {cpu: 100m, memory: 256Mi}}
  volumes: [{name: data, size: 256Mi}]
  network: {expose: {service: web, port: 80, timeout: 75s}}
  manifests: [manifests/postgres.yaml, manifests/service.yaml, manifests/web.yaml]
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: redis}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {database: {enum: [redis], default: redis}}}
  requests: {cpu: 400m, memory: 768Mi, pods: 3, largestPod: {cpu: 100m, memory: 256Mi}}
  volumes: [{name: data, size: 256Mi}]
  network: {expose: {service: web, port: 80, timeout: 75s}}
  manifests: [manifests/redis.yaml, manifests/service.yaml, manifests/web.yaml]
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: sqlite}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {database: {enum: [sqlite], default: sqlite}}}
  requests: {cpu: 400m, memory: 768Mi, pods: 3, largestPod: {cpu: 100m, memory: 256Mi}}
  volumes: [{name: data, size: 256Mi}]
  network: {expose: {service: web, port: 80, timeout: 75s}}
  manifests: [manifests/service.yaml, manifests/sqlite.yaml]
---
# Clusters that join get the right to run commands only if a class has one.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: with-command}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  personalise: [{exec: {in: Deployment/main, run: ["true"]}}]
  local: {main: {run: [sleep, "1000"]}}
