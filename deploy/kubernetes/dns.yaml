# Writes the DNS records of all tenants as objects for external-dns, which must run in the same cluster; see
# ../../docs/guides/publish-dns.md. The Secret roadstead-dns must contain a viewer's certificate (tls.crt, tls.key, ca.crt).
apiVersion: v1
kind: Namespace
metadata:
  name: roadstead-dns
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: roadstead-dns
  namespace: roadstead-dns
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: roadstead-dns
  namespace: roadstead-dns
rules:
- apiGroups: [externaldns.k8s.io]
  resources: [dnsendpoints]
  verbs: [list, watch, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: roadstead-dns
  namespace: roadstead-dns
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: roadstead-dns
subjects:
- kind: ServiceAccount
  name: roadstead-dns
  namespace: roadstead-dns
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: roadstead-dns
  namespace: roadstead-dns
spec:
  replicas: 1
  # Never run two pods at a time, because both would write the same objects.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: roadstead-dns}
  template:
    metadata:
      labels: {app.kubernetes.io/name: roadstead-dns}
    spec:
      serviceAccountName: roadstead-dns
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: export
        image: roadstead:0.1.0
        args:
        - export
        - dns
        - --zone=tenants.example.com
        - --server=r1.example.com:7420,r2.example.com:7420,r3.example.com:7420
        - --ca=/pki/ca.crt
        - --cert=/pki/tls.crt
        - --key=/pki/tls.key
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        resources:
          requests: {cpu: 10m, memory: 64Mi}
          limits: {memory: 1Gi}
        volumeMounts:
        - {name: pki, mountPath: /pki, readOnly: true}
      volumes:
      - name: pki
        secret: {secretName: roadstead-dns}
