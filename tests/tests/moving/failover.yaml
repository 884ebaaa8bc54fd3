# A class without volumes. Each start of a tenant appends the tenant's folder to the file STARTS.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: stateless}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  secrets: [{name: key, generate: {value: 32}}]
  local:
    main: {run: [sh, -c, "pwd >> 'STARTS'; exec sleep 1000000"]}
