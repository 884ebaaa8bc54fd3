# A pod with three ports. CLIENT is replaced by the address of a client.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: ports}
spec:
  version: 1.0.0
  values: {properties: {clients: {type: array, items: {type: string}, default: []}}}
  requests: {cpu: 60m, memory: 192Mi, pods: 2, largestPod: {cpu: 30m, memory: 96Mi}}
  podSecurity: baseline
  network:
    open:
    - {service: store, port: 5432, from: {cidrs: ["{{ values.clients }}"]}}
    - {service: store, port: 9187, from: {cidrs: [192.0.2.0/24]}}
  manifests: [store.yaml]
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme}
spec: {owner: acme, class: ports@1.0.0, values: {clients: [CLIENT/32]}}
