# A second rack, for --then 2031-03-18=more-racks.yaml.
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: rack-2}
spec:
  pool: home
  provider: own
  region: eu-central
  capacity: {allocatable: {cpu: 192, memory: 768Gi, pods: 1000, storage: 10Ti, attachments: 400}}
