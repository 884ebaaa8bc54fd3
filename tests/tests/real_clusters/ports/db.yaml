apiVersion: v1
kind: Service
metadata: {name: sql}
spec: {type: NodePort, externalTrafficPolicy: Local, selector: {app: db}, ports: [{port: 5432, targetPort: sql}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: sql
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      imagePullSecrets: [{name: registry}]
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: db
        image: registry.example/postgres:1
        command: [/bin/sh, -ec]
        args:
        - |
          if [ ! -s /data/pg/PG_VERSION ]; then
            printf %s "$password" > /tmp/password
            initdb --username app --auth scram-sha-256 --pwfile /tmp/password --locale C --encoding UTF8 --no-sync -D /data/pg
            echo "host all all all scram-sha-256" >> /data/pg/pg_hba.conf
          fi
          exec postgres -D /data/pg -c listen_addresses=* -c unix_socket_directories=/tmp -c shared_buffers={{ values.buffers }}MB
        ports: [{name: sql, containerPort: 5432}]
        envFrom: [{secretRef: {name: db}}]
        readinessProbe: {exec: {command: [pg_isready, -h, /tmp]}, periodSeconds: 1, timeoutSeconds: 10}
        # A fast shutdown, as in PostgreSQL's own image. It ends all sessions with an error.
        lifecycle: {preStop: {exec: {command: [/bin/sh, -c, kill -INT 1]}}}
        resources: {requests: {cpu: 50m, memory: 160Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}, {name: tmp, mountPath: /tmp}]
      - name: sidecar
        image: "{{ values.sidecar }}"
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumes: [{name: tmp, emptyDir: {sizeLimit: 64Mi}}]
