apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec: {silentAfter: 1h}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: saved}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  volumes: [{name: data, size: 1Gi}]
  secrets: [{name: key, generate: {value: 32}}, {name: smtp, given: [password]}]
  backup: {store: local, every: 24h}
  local:
    main: {run: [sleep, "1000000"]}
