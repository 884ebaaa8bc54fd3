apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: registry.example/postgres:1
        command: [/bin/sh, -c, read line]
        stdin: true
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext: {runAsUser: 0}
        volumeMounts: [{name: disk, mountPath: /disk}, {name: copied, mountPath: /copied}]
