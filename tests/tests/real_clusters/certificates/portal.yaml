apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      volumes:
      - {name: broker, secret: {secretName: broker}}
      - {name: devices, secret: {secretName: devices}}
      - {name: client, secret: {secretName: client}}
      containers:
      - name: web
        image: testbed.local/guest:1
        args: [serve, ":8080", /data/log]
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: broker, mountPath: /broker}
        - {name: devices, mountPath: /devices}
        - {name: client, mountPath: /client}
---
# A public certificate for a hostname. The target of a move cannot get it before traffic arrives.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: broker}
spec:
  secretName: broker
  dnsNames: ["{{ hostnames[0] | default('localhost') }}"]
  issuerRef: {kind: ClusterIssuer, name: acme}
---
# An authority of the tenant, which its devices trust.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: devices}
spec: {secretName: devices, isCA: true, commonName: devices, issuerRef: {kind: ClusterIssuer, name: self-signed}}
---
# A certificate that is valid only in its cluster.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: client}
spec: {secretName: client, commonName: "{{ tenant.name }}", issuerRef: {kind: ClusterIssuer, name: internal}}
