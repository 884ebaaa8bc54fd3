# The shop with PostgreSQL, for sleep and spares. Its tenants fall asleep only when they are told to.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: sleepy}
spec:
  version: 1.0.0
  values: {additionalProperties: false, properties: {database: {enum: [postgres], default: postgres}}}
  requests: {cpu: 400m, memory: 768Mi, pods: 3, largestPod: {cpu: 100m, memory: 256Mi}}
  volumes: [{name: data, size: 256Mi}]
  network: {expose: {service: web, port: 80, timeout: 75s}}
  manifests: [manifests/postgres.yaml, manifests/service.yaml, manifests/web.yaml]
  quiesce: {steps: [{scale: Deployment/web}, {scale: StatefulSet/db}]}
  sleep: {after: 1h, page: true, ignore: [{path: /ready, status: 200}]}
  personalise:
  - Deployment/web
  - exec:
      in: StatefulSet/db
      run:
      - /bin/sh
      - -c
      - echo "$1" >> /data/site; [ "$1" != hangs.example ] || python3 -c 'import signal; signal.pause()'
      - sh
      - "{{ hostnames[0] | default('') }}"
