# A database that customers reach with SQL. See docs/start/database-service.md.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: postgres}
spec:
  version: 1.0.0
  values:
    additionalProperties: false
    properties:
      clients: {type: array, default: [], maxItems: 16, items: {type: string, maxLength: 43}}
  requests: {cpu: 500m, memory: 1Gi, pods: 1, largestPod: {cpu: 500m, memory: 1Gi}}
  volumes: [{name: data, size: 20Gi, grow: true}]
  secrets:
  - name: db
    generate: {POSTGRES_PASSWORD: 32}
    data: {POSTGRES_USER: customer, POSTGRES_DB: main}
  network:
    open:
    - {service: sql, port: 5432, from: {cidrs: "{{ values.clients }}"}}
  manifests: [manifests.yaml]
  retain: 30d
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme-db}
spec: {owner: acme-gmbh, class: postgres@1.0.0, values: {clients: [192.0.2.0/24]}}
