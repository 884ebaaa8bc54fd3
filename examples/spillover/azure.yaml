# Rents AKS clusters. The ClusterClass is the flavor aks-clusterclass of Cluster API Provider Azure, generated with CLUSTER_CLASS_NAME=aks.
# Prices and sizes are examples: enter those of your machine type. See ../../docs/reference/aks.md.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: aks}
spec:
  kind: burst
  order: 12
  policy: pack
  egressPrice: 0.087
  cloud:
    # clusterHour includes the system node.
    prices: {currency: USD, nodeHour: 0.92, clusterHour: 1.02, gbMonth: 0.08}
    spendingLimit: {hour: 20, month: 8000}
    quota: {clusters: 2, nodes: 20}
    # AKS allows 250 pods on a node with an overlay network, unless the class sets maxPods.
    node: {cpu: 15, memory: 57Gi, pods: 250, storage: 2Ti, attachments: 32}
    cluster: {provider: azure, region: westeurope, residency: eu}
    forecastOnly: true     # remove this line to buy
    template:
      clusterClass: aks     # turn network policies on in the class, or its clusters take no tenants
      version: v1.36.0      # enter a patch version that the provider offers today
      workers: {kind: MachinePool, class: default-worker}
      fixedWorkers: [{name: system, kind: MachinePool, class: default-system, replicas: 1}]
      addOns: [ingress]
      secrets: [registry]
      join:
      - --image=registry.example.com/roadstead:0.1.0
      - --server=r1.example.com:7420,r2.example.com:7420,r3.example.com:7420
      - --other-storage=managed-csi
      - --ingress=contour=projectcontour
      - --moves
