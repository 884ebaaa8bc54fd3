{{- define "client" -}}
image: registry.example/shop:1
resources: {requests: {cpu: 10m}, limits: {memory: 128Mi}}
env:
- {name: RELEASE, value: "{{ .Values.release }}"}
- {name: PGHOST, value: "db-rw.{{ .Release.Namespace }}.svc"}
- {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db-app, key: password}}}
{{- end }}
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: db}
spec:
  instances: 2
  storage: {size: 1Gi, storageClass: testbed-local}
  resources: {requests: {cpu: 10m, memory: 512Mi}}
  bootstrap: {initdb: {postInitSQL: [grant all on schema public to app]}}
  probes: {startup: {periodSeconds: 2}, readiness: {periodSeconds: 2}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules: [{host: shop.vendor.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        {{- include "client" . | nindent 8 }}
        command: [python3, /app/shop.py, postgres]
        startupProbe: {httpGet: {port: 8080, path: /ready}, periodSeconds: 1, timeoutSeconds: 10, failureThreshold: 300}
{{- range $name, $hook := dict "seed" "post-install 0" "migrate" "pre-upgrade 10" "save" "pre-upgrade 2" "announce" "post-upgrade 0" }}
---
# Each hook notes its run. Release 0 cannot be migrated, and release 9 cannot be installed.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  annotations: {helm.sh/hook: {{ splitList " " $hook | first }}, helm.sh/hook-weight: "{{ splitList " " $hook | last }}"}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: hook
        {{- include "client" $ | nindent 8 }}
        command: [/bin/sh, -ec]
        args:
        - |
          until psql -U app postgres -c "create table if not exists runs (id serial, name text)"; do python3 -c "import time; time.sleep(2)"; done
          test {{ $name }}$RELEASE != migrate0
          test {{ $name }}$RELEASE != seed9
          psql -U app postgres -c "insert into runs (name) values ('{{ $name }}$RELEASE')"
{{- end }}
