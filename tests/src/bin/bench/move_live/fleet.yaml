# Two clusters, and the class of the shop.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: home, order: 1}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: red}
spec: {pool: home, provider: own, region: eu-1}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: blue}
spec: {pool: home, provider: own, region: eu-1}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: shop}
spec:
  version: 1.0.0
  requests: {cpu: 400m, memory: 768Mi, pods: 3, largestPod: {cpu: 100m, memory: 256Mi}}
  volumes: [{name: data, size: 256Mi}]
  network: {expose: {service: web, port: 80, timeout: 75s}}
  manifests: [manifests.yaml]
