# A web application with its own database. See docs/start/web-application.md.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: wiki}
spec:
  version: 1.0.0
  values:
    additionalProperties: false
    properties: {web: {type: integer, default: 2, minimum: 1, maximum: 4}}
  requests: {cpu: 1750m, memory: 3584Mi, pods: 6, largestPod: {cpu: 500m, memory: 1Gi}}
  volumes: [{name: data, size: 10Gi, grow: true}]
  secrets:
  - name: db
    generate: {POSTGRES_PASSWORD: 32}
    data: {POSTGRES_USER: wiki, POSTGRES_DB: wiki}
  - name: web
    generate: {SESSION_KEY: 64}
    data: {DATABASE_URL: "postgres://wiki:{{ secrets.db.POSTGRES_PASSWORD | urlencode }}@db:5432/wiki"}
    onChange: restart
  network:
    expose: {service: web, port: 80, https: true, maxBodySize: 100Mi, timeout: 2m}
    egress: [{cidr: 0.0.0.0/0, ports: [587]}]
  manifests: [manifests.yaml]
  quiesce: {steps: [{scale: Deployment/web}, {scale: StatefulSet/db}]}
  retain: 7d
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme-wiki}
spec: {owner: acme-gmbh, class: wiki@1.0.0, hostnames: [wiki.acme.example]}
