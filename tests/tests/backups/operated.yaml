apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: db}
spec:
  instances: 1
  smartShutdownTimeout: 5
  storage: {size: 512Mi, storageClass: testbed-csi}
  resources: {requests: {cpu: 10m, memory: 512Mi}}
