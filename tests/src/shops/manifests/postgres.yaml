apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext:
        {fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch, runAsNonRoot: true, runAsUser: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: db
        image: registry.example/shop:1
        resources: {requests: {cpu: 100m, memory: 256Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: [pg_isready, -h, /dev/shm]}, periodSeconds: 1, timeoutSeconds: 5}
        command: [/bin/sh, -ec]
        args:
        - |
          if [ ! -s /data/pg/PG_VERSION ]; then
            initdb --username app --auth trust --locale C --encoding UTF8 -D /data/pg
            echo "host all all all trust" >> /data/pg/pg_hba.conf
          fi
          exec postgres -D /data/pg -c listen_addresses=* -c unix_socket_directories=/dev/shm -c shared_buffers=16MB
