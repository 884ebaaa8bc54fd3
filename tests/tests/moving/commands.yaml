# The policy lets every move stop its tenant, however slow the machine is.
apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec: {silentAfter: 1h, moves: {maxStop: 1h}}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: quiet}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  volumes: [{name: data, size: 1Gi}]
  secrets: [{name: db, generate: {password: 32}}]
  manifests: [probed.yaml]
  local:
    main: {run: [sleep, "3600"]}
---
# A tenant of this class becomes ready only in a cluster whose folder has the program `sleep`. In every cluster, the tenant first appends the
# path of its volume to the file `starts` in the volume.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: picky}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  volumes: [{name: data, size: 1Gi}]
  manifests: [empty.yaml]
  ready: {within: 3s}
  local:
    main: {run: ["{{ volumes.data }}/../../../../sleep", "3600"]}
    writer: {run: [sh, -c, "echo {{ volumes.data }} >> {{ volumes.data }}/starts; exec sleep 3600"]}
