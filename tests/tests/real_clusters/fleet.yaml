# Two clusters with one node each, and classes that examples/ does not contain.
apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec: {silentAfter: 1h, moves: {needsGate: true}}
---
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
metadata: {name: lone}
spec:
  version: 1.0.0
  values: {additionalProperties: false, required: [image, node], properties: {image: {type: string}, node: {type: string}}, examples: [{image: "registry.example/none:1", node: none}]}
  requests: {cpu: 30m, memory: 48Mi, pods: 3, largestPod: {cpu: 10m, memory: 16Mi}}
  podSecurity: restricted
  manifests: [lone/*.yaml]
  retain: 1h
