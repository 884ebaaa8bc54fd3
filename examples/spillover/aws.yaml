# Rents EKS clusters. The ClusterClass is the flavor eks-clusterclass of Cluster API Provider AWS 2.13, generated with
# CLUSTER_CLASS_NAME=eks. Prices and sizes are examples: enter those of your machine type. See ../../docs/reference/eks.md.
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: eks}
spec:
  kind: burst
  order: 10
  policy: pack
  egressPrice: 0.09
  cloud:
    prices: {currency: USD, nodeHour: 0.86, clusterHour: 0.1, gbMonth: 0.09}
    spendingLimit: {hour: 20, month: 8000}
    quota: {clusters: 2, nodes: 20}
    node: {cpu: 15, memory: 57Gi, pods: 110, storage: 2Ti, attachments: 25}
    cluster: {provider: aws, region: eu-west-1, residency: eu}
    forecastOnly: true     # remove this line to buy
    template:
      clusterClass: eks     # turn network policies on in the class, or its clusters take no tenants
      version: v1.36.0      # enter a patch version that the provider offers today
      workers: {kind: MachineDeployment, class: default-worker}
      # Needs `roadstead spill --credential-program aws-iam-authenticator`, and this program in the image.
      kubeconfig: user
      addOns: [ebs-csi-driver, gp3, ingress]
      secrets: [registry]
      join:
      - --image=registry.example.com/roadstead:0.1.0
      - --server=r1.example.com:7420,r2.example.com:7420,r3.example.com:7420
      - --other-storage=gp3
      - --ingress=contour=projectcontour
      - --moves
