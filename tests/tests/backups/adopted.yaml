{apiVersion: v1, kind: Namespace, metadata: {name: acme, labels: {app: notes}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: key, namespace: acme}, stringData: {KEY: found}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: acme}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], storageClassName: testbed-csi, resources: {requests: {storage: 64Mi}}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {fsGroup: 10001, runAsNonRoot: true, runAsUser: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: db
        image: registry.example/postgres:1
        command: [/bin/sh, -c, read line]
        stdin: true
        envFrom: [{secretRef: {name: key}}]
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /data}]
