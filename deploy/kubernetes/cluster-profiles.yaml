# Writes a ClusterProfile for each cluster of the fleet to the management cluster in which this Deployment runs; see
# ../../docs/guides/exchange-cluster-profiles.md.
# The CRD clusterprofiles.multicluster.x-k8s.io must be installed, and the Secret roadstead-export must contain a viewer's certificate
# (tls.crt, tls.key, ca.crt).
apiVersion: v1
kind: Namespace
metadata:
  name: roadstead-clusters
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: roadstead-export
  namespace: roadstead-clusters
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: roadstead-export
  namespace: roadstead-clusters
rules:
- apiGroups: [multicluster.x-k8s.io]
  resources: [clusterprofiles]
  verbs: [list, create, patch, delete]
- apiGroups: [multicluster.x-k8s.io]
  resources: [clusterprofiles/status]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: roadstead-export
  namespace: roadstead-clusters
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: roadstead-export
subjects:
- kind: ServiceAccount
  name: roadstead-export
  namespace: roadstead-clusters
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: roadstead-export
  namespace: roadstead-clusters
spec:
  replicas: 1
  # Never run two pods at a time, because both would write the same profiles.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: roadstead-export}
  template:
    metadata:
      labels: {app.kubernetes.io/name: roadstead-export}
    spec:
      serviceAccountName: roadstead-export
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: export
        image: roadstead:0.1.0
        args:
        - export
        - cluster-profiles
        - --namespace=roadstead-clusters
        - --server=r1.example.com:7420,r2.example.com:7420,r3.example.com:7420
        - --ca=/pki/ca.crt
        - --cert=/pki/tls.crt
        - --key=/pki/tls.key
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 128Mi}
        volumeMounts:
        - {name: pki, mountPath: /pki, readOnly: true}
      volumes:
      - name: pki
        secret: {secretName: roadstead-export}
