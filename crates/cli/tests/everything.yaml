apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme}
spec:
  owner: acme-gmbh
  class: shop@3.2.0
  desired: Hibernated
  values: {plan: large, web: 4, ratio: 0.5, tags: [a, b], nested: {on: true}}
  hostnames: [shop.acme.example]
  volumes: {data: 40Gi}
  priority: -5
  sleep: {after: 15m}
  deletionProtection: true
  deadline: 2027-01-31T12:00:00Z
  constraints:
    providers: [own, aws]
    regions: [eu-central]
    zones: [a]
    residency: eu
    pool: home
    cluster: eu-1
    dedicated: true
    labels:
    - {key: disk, operator: In, values: [ssd, nvme]}
    - {key: generation, operator: Gt, values: ["3"]}
    - {key: legacy, operator: DoesNotExist}
    tolerations:
    - {key: gpu, value: "true", effect: NoSchedule}
    - {}
    together: [{tenant: acme-db, topologyKey: region}]
    apart: [{owner: rival, topologyKey: cluster}]
    ownerLimits: [{scope: shard, max: 2}, {scope: cluster, max: 20}]
    preferences:
    - {weight: 50, region: eu-central}
    - {weight: 20, label: {key: disk, operator: Exists}}
    - {weight: 1, apart: {tenant: noisy, topologyKey: shard}}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: eu-1}
spec:
  uid: 6c1f8a52-0000-4000-8000-000000000001
  provider: own
  region: eu-central
  zones: [a, b]
  residency: eu
  labels: {disk: nvme, generation: "4"}
  taints: [{key: gpu, value: "true", effect: NoSchedule}, {key: old, effect: PreferNoSchedule}]
  pool: home
  dedicatedTo: [acme-gmbh]
  tenantCap: 800
  highWater: 700
  shardCap: 80
  maxShards: 10
  overcommitPercent: {cpu: 150, memory: 110}
  cordoned: false
  draining: false
  capacity:
    allocatable: {cpu: 640, memory: 2560Gi, pods: 7000, storage: 100Ti, attachments: 1000}
    usedByOthers: {cpu: 12500m, memory: 40Gi, pods: 120}
    nodes: [{count: 10, cpu: 64, memory: 256Gi, largestFree: {cpu: 60, memory: 250Gi}}]
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: shop}
spec:
  version: 3.2.0
  values: {examples: [{plan: small}], additionalProperties: false, required: [plan], properties: {plan: {enum: [small, large]}, web: {type: integer, default: 2, maximum: 6}}}
  requests: {cpu: 2500m, memory: 3Gi, pods: 9, storage: 1Gi, attachments: 1, largestPod: {cpu: 500m, memory: 1Gi}}
  volumes: [{name: data, size: 10Gi, storage: fast, grow: true}, {name: logs, size: 500M, accessMode: ReadWriteMany}, {name: raw, size: 1Gi, volumeMode: Block}, {name: index, size: 2Gi, grow: true, perReplica: {of: StatefulSet/search, count: 3}}]
  secrets: [{name: smtp, copy: shared-smtp, onChange: restart}, {name: db, generate: {password: 32}}]
  network: {expose: {service: web, port: 80}, egress: [{cidr: 0.0.0.0/0, ports: [443, 587]}]}
  podSecurity: baseline
  manifests: [manifests/*.yaml]
  cede: [Deployment/web:spec.replicas]
  ready: {within: 5m, also: [Job/migrate=Complete]}
  quiesce: {within: 20s, steps: [{scale: Deployment/web}]}
  retain: 7d
  local: {db: {run: [shopdb, "{{ volumes.data }}"]}}
---
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: burst, order: 3, price: 0.012, egressPrice: 0.09, policy: pack, sleepShare: 20}
---
apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec:
  defaultQuota: {tenants: 1000, cpu: 2500m}
  quotas:
    acme-gmbh: {tenants: 50, memory: 100Gi, pods: 600, storage: 1Ti, attachments: 60}
  maxPending: 1000
  pendingTriesPerBatch: 64
  silentAfter: 1m30s
  requestWindow: 1h
  maxRequests: 100000
  moves:
    atOnce: {fleet: 40, cluster: 8, shard: 4, link: 16}
    bandwidth: {fleet: 2G, link: 0}
    maxStop: 20s
    deadline: 40s
    needsGate: true
    maxRounds: 12
    ifTooLong: abort
    window: 22:00-04:00 Europe/Berlin
