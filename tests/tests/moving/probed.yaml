# In `dev`, a class's local processes stand for its containers. A container with a probe spares each move the time that proves a start.
apiVersion: apps/v1
kind: Deployment
metadata: {name: probed}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: probed}}
  template:
    metadata: {labels: {app: probed}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: probed
        image: registry.example/probed:1
        readinessProbe: {tcpSocket: {port: 8080}}
        resources: {requests: {cpu: 10m, memory: 16Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
