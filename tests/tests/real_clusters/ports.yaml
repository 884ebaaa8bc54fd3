# A database without hostnames, whose sidecar comes from a private registry.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: sql}
spec:
  version: 1.0.0
  values:
    additionalProperties: false
    properties: {sidecar: {type: string, default: "registry.example/none:1"}, buffers: {type: integer, default: 16}}
  requests: {cpu: 60m, memory: 192Mi, pods: 1, largestPod: {cpu: 60m, memory: 192Mi}}
  volumes: [{name: data, size: 200Mi, storage: fast}]
  secrets:
  - {name: db, generate: {password: 32}}
  - {name: registry, copy: sql-registry}
  network: {open: [{service: sql, port: 5432, from: anywhere}]}
  podSecurity: restricted
  manifests: [ports/*.yaml]
