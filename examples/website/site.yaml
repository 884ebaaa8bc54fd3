# A tenant with a URL, for `roadstead dev` only. Needs python3.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: website}
spec:
  version: 1.0.0
  requests: {cpu: 50m, memory: 64Mi, pods: 1, largestPod: {cpu: 50m, memory: 64Mi}}
  volumes: [{name: data, size: 1Gi}]
  retain: 1d
  local:
    web: {run: [python3, -m, http.server, "{{ port }}", --bind, 127.0.0.1, --directory, "{{ volumes.data }}"]}
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: site}
spec: {class: website@1.0.0, owner: me}
