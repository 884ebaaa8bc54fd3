# A fleet for `roadstead simulate --trace signups.csv -f fleet.yaml`. The sign-ups are made up.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: shop}
spec:
  version: 1.0.0
  requests: {cpu: 1, memory: 2Gi, pods: 2, largestPod: {cpu: 500m, memory: 1Gi}}
  volumes: [{name: data, size: 5Gi}]
---
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: home}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: rack-1}
spec:
  pool: home
  provider: own
  region: eu-central
  capacity: {allocatable: {cpu: 192, memory: 768Gi, pods: 1000, storage: 10Ti, attachments: 400}}
---
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: cloud}
spec:
  kind: burst
  order: 10
  policy: pack
  egressPrice: 0.09
  cloud:
    prices: {currency: USD, nodeHour: 0.39, clusterHour: 0.1, gbMonth: 0.08}
    quota: {clusters: 2, nodes: 40}
    node: {cpu: 8, memory: 30Gi, storage: 500Gi}
    cluster: {provider: aws, region: eu-west-1}
