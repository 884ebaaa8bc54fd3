# Rents GKE clusters. The ClusterClass is the flavor gke-clusterclass of Cluster API Provider GCP, generated with CLUSTER_CLASS_NAME=gke.
# Prices and sizes are examples: enter those of your machine type. See ../../docs/reference/gke.md.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: gke}
spec:
  kind: burst
  order: 11
  policy: pack
  egressPrice: 0.12
  cloud:
    # clusterHour includes the system node.
    prices: {currency: USD, nodeHour: 0.85, clusterHour: 0.2, gbMonth: 0.1}
    spendingLimit: {hour: 20, month: 8000}
    quota: {clusters: 2, nodes: 20}
    node: {cpu: 15, memory: 57Gi, pods: 100, storage: 2Ti, attachments: 100}
    cluster: {provider: gcp, region: europe-west4, residency: eu}
    forecastOnly: true     # remove this line to buy
    template:
      clusterClass: gke
      version: v1.36.0      # enter a patch version that the provider offers today
      workers: {kind: MachinePool, class: default-worker}
      fixedWorkers: [{name: system, kind: MachinePool, class: default-system, replicas: 1}]
      # The provider cannot turn network policies on, and clusters without them take no tenants.
      addOns: [ingress, policy-engine]
      secrets: [registry]
      join:
      - --image=registry.example.com/roadstead:0.1.0
      - --server=r1.example.com:7420,r2.example.com:7420,r3.example.com:7420
      - --other-storage=standard-rwo
      - --ingress=contour=projectcontour
      - --moves
