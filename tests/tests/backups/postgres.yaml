# With few buffers and a short WAL, both volumes change all the time, so copies from different moments do not fit together.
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
        image: registry.example/postgres:1
        resources: {requests: {cpu: 100m, memory: 256Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}, {name: wal, mountPath: /wal}]
        readinessProbe: {exec: {command: [pg_isready, -h, /dev/shm]}, periodSeconds: 3, timeoutSeconds: 5}
        command: [/bin/sh, -ec]
        args:
        - |
          if [ ! -s /data/pg/PG_VERSION ]; then
            initdb --username app --auth trust --locale C --encoding UTF8 --data-checksums --wal-segsize 1 --waldir /wal/pg -D /data/pg
            echo "host all all all trust" >> /data/pg/pg_hba.conf
          fi
          exec postgres -D /data/pg -c listen_addresses=* -c unix_socket_directories=/dev/shm -c shared_buffers=4MB -c min_wal_size=2MB -c max_wal_size=16MB
