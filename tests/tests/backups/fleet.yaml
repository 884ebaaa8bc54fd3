{apiVersion: roadstead.dev/v1, kind: Pool, metadata: {name: home}, spec: {kind: home}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: source}, spec: {pool: home, provider: own, region: eu-1}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: target}, spec: {pool: home, provider: own, region: eu-1}}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: bank}
spec:
  version: 1.0.0
  requests: {cpu: 100m, memory: 256Mi, pods: 1, largestPod: {cpu: 100m, memory: 256Mi}}
  # No pod uses `dumps`, so its claim stays unbound.
  volumes: [{name: data, size: 512Mi}, {name: wal, size: 512Mi}, {name: dumps, size: 64Mi}]
  manifests: [postgres.yaml]
  backup: {store: vault, every: 24h}
  # The hook locks nothing, so only the snapshots make the backups usable.
  quiesce: {backup: {exec: {in: StatefulSet/db, run: [sh, -c, "echo ready; read line"]}}}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: mixed}
spec:
  version: 1.0.0
  podSecurity: baseline
  requests: {cpu: 10m, memory: 32Mi, pods: 1, largestPod: {cpu: 10m, memory: 32Mi}}
  volumes: [{name: disk, size: 64Mi}, {name: copied, size: 64Mi, storage: local}]
  manifests: [mixed.yaml]
  backup: {store: vault, every: 24h}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: operated}
spec:
  version: 1.0.0
  requests: {cpu: 100m, memory: 2Gi, pods: 3, storage: 512Mi, attachments: 1, largestPod: {cpu: 10m, memory: 512Mi}}
  # The database's pods call the API server, and the operator calls them.
  network:
    egress: [{cidr: 10.200.0.0/16}]
    open: [{pods: {cnpg.io/cluster: db}, port: 8000, from: {namespaces: [cnpg-system]}}]
  operatorVolumes: [{createdBy: Cluster/db, size: 512Mi, count: 1}]
  secrets: [{name: db-app, createdBy: Cluster/db, moves: true}]
  manifests: [operated.yaml]
  backup: {store: vault, every: 24h}
  quiesce:
    within: 20s
    steps:
      - patch: {of: Cluster/db, with: {metadata: {annotations: {cnpg.io/hibernation: "on"}}}, until: cnpg.io/hibernation}
