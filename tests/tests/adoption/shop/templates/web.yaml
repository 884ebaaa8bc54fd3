apiVersion: v1
kind: ConfigMap
metadata: {name: "{{ .Release.Name }}-web"}
data:
  PGHOST: "{{ .Release.Name }}-db"
  URL: "http://{{ .Release.Name }}.example/"
---
apiVersion: v1
kind: Service
metadata: {name: "{{ .Release.Name }}-web"}
spec: {selector: {app: web, release: "{{ .Release.Name }}"}, ports: [{name: http, port: 80, targetPort: http}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: "{{ .Release.Name }}"
  annotations: {projectcontour.io/response-timeout: 120s}
spec:
  ingressClassName: "{{ .Values.ingress }}"
  rules:
  - host: "{{ .Release.Name }}.example"
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: "{{ .Release.Name }}-web", port: {name: http}}}}
      - {path: /all, pathType: Prefix, backend: {service: {name: "{{ .Release.Name }}-list", port: {number: 80}}}}
---
apiVersion: v1
kind: Service
metadata: {name: "{{ .Release.Name }}-list"}
# With another selector, it needs a port of its own at a gate.
spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}
---
# It has no room for the Service of a gate.
apiVersion: v1
kind: ResourceQuota
metadata: {name: own}
spec: {hard: {services: "3"}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: "{{ .Release.Name }}-web"}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web, release: "{{ .Release.Name }}"}}
  template:
    metadata:
      labels: {app: web, release: "{{ .Release.Name }}"}
      annotations: {checksum/db: "{{ include (print $.Template.BasePath "/db.yaml") . | sha256sum }}"}
    spec:
      containers:
      - name: web
        image: registry.example/shop:1
        command: [python3, /app/shop.py, postgres]
        ports: [{name: http, containerPort: 8080}]
        env: [{name: TITLE, value: "{{ .Values.title }}"}, {name: OLD_SETTING, value: "1"}]
        envFrom: [{configMapRef: {name: "{{ .Release.Name }}-web"}}, {secretRef: {name: "{{ .Release.Name }}-db"}}]
        startupProbe: {httpGet: {port: http, path: /ready}, periodSeconds: 1, timeoutSeconds: 10, failureThreshold: 300}
        # The program ends without finishing its requests.
        lifecycle: {preStop: {sleep: {seconds: 10}}}
