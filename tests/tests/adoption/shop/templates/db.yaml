apiVersion: v1
kind: Secret
metadata: {name: "{{ .Release.Name }}-db"}
data: {PGPASSWORD: "{{ printf "the-password-of-%s" .Release.Name | b64enc }}"}
---
apiVersion: v1
kind: Service
metadata: {name: "{{ .Release.Name }}-db"}
spec: {selector: {app: db, release: "{{ .Release.Name }}"}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: "{{ .Release.Name }}-db"}
spec:
  serviceName: "{{ .Release.Name }}-db"
  selector: {matchLabels: {app: db, release: "{{ .Release.Name }}"}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], storageClassName: "{{ .Values.storage }}", resources: {requests: {storage: "{{ .Values.size }}"}}}
  template:
    metadata: {labels: {app: db, release: "{{ .Release.Name }}"}}
    spec:
      securityContext: {fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch, runAsUser: 10001}
      containers:
      - name: db
        image: registry.example/shop:1
        envFrom: [{secretRef: {name: "{{ .Release.Name }}-db"}}]
        resources: {requests: {cpu: 10m, memory: 128Mi}}
        volumeMounts: [{name: data, mountPath: /data}]
        startupProbe: {exec: {command: [pg_isready, -h, /dev/shm]}, periodSeconds: 2, timeoutSeconds: 10, failureThreshold: 300}
        command: [/bin/sh, -ec]
        args:
        - |
          if [ ! -s /data/pg/PG_VERSION ]; then
            printf %s "$PGPASSWORD" > /dev/shm/first
            initdb --username app --auth md5 --pwfile /dev/shm/first --locale C --encoding UTF8 --no-sync -D /data/pg
            echo "host all all all md5" >> /data/pg/pg_hba.conf
          fi
          exec postgres -D /data/pg -c listen_addresses=* -c unix_socket_directories=/dev/shm -c shared_buffers=16MB
