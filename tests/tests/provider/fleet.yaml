# The clusters share no storage, and no move goes on without its gates.
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: red}, spec: {pool: home, provider: own, region: eu-1}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: blue}, spec: {pool: home, provider: own, region: eu-1}}
---
{apiVersion: roadstead.dev/v1, kind: Pool, metadata: {name: home}, spec: {kind: home, order: 1, sleepShare: 50}}
---
{apiVersion: roadstead.dev/v1, kind: Policy, metadata: {name: default}, spec: {moves: {needsGate: true}}}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: shop}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {database: {enum: [sqlite], default: sqlite}}}
  requests: {cpu: 100m, memory: 128Mi, pods: 1, largestPod: {cpu: 100m, memory: 128Mi}}
  volumes: [{name: data, size: 64Mi}]
  manifests: [service.yaml, sqlite.yaml]
  sleep: {after: 1h}
  network:
    expose: {service: web, port: 80, timeout: 315s}
    egress: [{cidr: 198.51.100.0/24}]
    open:
    - {service: web, port: 9001, from: {namespaces: [monitoring]}}
    - {service: web, port: 9002, from: {namespaces: [monitoring]}}
    - {service: web, port: 9003, from: {namespaces: [monitoring]}}
