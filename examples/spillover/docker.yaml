# Creates clusters as containers, to try Cluster API without a cloud. The ClusterClass is quick-start of Cluster API's Docker provider.
# The prices are made up. See ../../docs/guides/rent.md.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: docker}
spec:
  kind: burst
  order: 13
  policy: pack
  egressPrice: 0
  cloud:
    prices: {currency: USD, nodeHour: 0.1, clusterHour: 0.1, gbMonth: 0}
    quota: {clusters: 1, nodes: 3}
    node: {cpu: 2, memory: 4Gi, pods: 100, storage: 20Gi}
    cluster: {provider: docker, region: local}
    template:
      clusterClass: quick-start
      version: v1.34.0
      controlPlaneReplicas: 1
      # The class enforces the Pod Security level baseline unless it is told otherwise, which refuses most add-ons.
      variables: {podSecurityStandard: {enabled: false}}
      clusterNetwork: {pods: {cidrBlocks: [192.168.0.0/16]}, services: {cidrBlocks: [10.128.0.0/12]}}
      workers: {kind: MachineDeployment, class: default-worker}
      addOns: [network-plugin, local-path]     # the plugin must enforce network policies
      join:
      - --image=registry.example.com/roadstead:0.1.0
      - --server=r1.example.com:7420
      - --other-storage=local-path
      - --moves
