# Carries out the placement service's orders for cloud clusters, in the management cluster of Cluster API in which this Deployment runs; see
# ../../docs/guides/rent.md.
# The Secret roadstead-spill must contain an operator's certificate (tls.crt, tls.key, ca.crt). The account can read all Secrets of its
# namespace, so keep other clusters and the providers' credentials in other namespaces.
apiVersion: v1
kind: Namespace
metadata:
  name: roadstead-spill
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: roadstead-spill
  namespace: roadstead-spill
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: roadstead-spill
  namespace: roadstead-spill
rules:
- apiGroups: [cluster.x-k8s.io]
  resources: [clusters]
  verbs: [list, create, patch, delete]
- apiGroups: [cluster.x-k8s.io]
  resources: [clusterclasses]
  verbs: [get]
# The providers' errors, such as an exhausted quota.
- apiGroups: [infrastructure.cluster.x-k8s.io, controlplane.cluster.x-k8s.io]
  resources: ["*"]
  verbs: [list]
# Kubeconfigs, template secrets and add-ons.
- apiGroups: [""]
  resources: [secrets, configmaps]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: roadstead-spill
  namespace: roadstead-spill
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: roadstead-spill
subjects:
- kind: ServiceAccount
  name: roadstead-spill
  namespace: roadstead-spill
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: roadstead-spill
  namespace: roadstead-spill
spec:
  replicas: 1
  # Two pods would be safe, but the slower one could resize a cluster by an outdated order.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: roadstead-spill}
  template:
    metadata:
      labels: {app.kubernetes.io/name: roadstead-spill}
    spec:
      serviceAccountName: roadstead-spill
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: spill
        image: roadstead:0.1.0
        args:
        - spill
        - --namespace=roadstead-spill
        - --server=r1.example.com:7420,r2.example.com:7420,r3.example.com:7420
        - --ca=/pki/ca.crt
        - --cert=/pki/tls.crt
        - --key=/pki/tls.key
        # For the user kubeconfig of EKS, if the image contains this program:
        # - --credential-program=aws-iam-authenticator
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        resources:
          requests: {cpu: 10m, memory: 32Mi}
          limits: {memory: 256Mi}
        volumeMounts:
        - {name: pki, mountPath: /pki, readOnly: true}
      volumes:
      - name: pki
        secret: {secretName: roadstead-spill}
