# Two small clusters of owned machines, and a pool in the model cloud, which rents nothing. Its times are seconds instead of minutes.
#   roadstead dev --clusters 0
#   roadstead apply -f roadstead-dev/examples/spillover/model.yaml
#   for n in 1 2 3 4 5 6; do roadstead place shop-$n --owner me --class shop-small@1.0.0; done
#   roadstead get spend
#   roadstead delete tenant shop-1 shop-2 --purge      # makes room, so the other tenants come home
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: rack-1}
spec: {pool: home, provider: own, region: eu-central, tenantCap: 2, highWater: 2}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: rack-2}
spec: {pool: home, provider: own, region: eu-central, tenantCap: 2, highWater: 2}
---
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: model}
spec:
  kind: burst
  order: 10
  policy: pack
  egressPrice: 0.01
  cloud:
    prices: {currency: USD, nodeHour: 0.77, clusterHour: 0.1, gbMonth: 0.08}
    spendingLimit: {hour: 5, month: 2000}
    quota: {clusters: 2, nodes: 6}
    node: {cpu: 8, memory: 30Gi, pods: 110, storage: 500Gi, attachments: 25}
    leadTime: {cluster: {p50: 10s, p99: 20s}, node: {p50: 3s, p99: 10s}}
    giveUpAfter: 10m
    retryAfter: 10s
    homeAfter: 20s
    homeSoak: 5s
    shrinkAfter: 10s
    cluster: {provider: model, region: eu-central}
    template:
      # Also: quotaNodes: 1, failEvery: 2 (every second cluster fails), hangEvery: 3 (every third one never becomes ready).
      # A change affects only new clusters.
      model: {clusterLeadTime: 10s, nodeLeadTime: 3s}
