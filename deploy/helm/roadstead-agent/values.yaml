# Most values are flags of `roadstead join`, which docs/guides/join.md explains.

# The name of the cluster, as in its document.
cluster: ""
# Addresses of the replicas, as HOST:PORT.
servers: []
# The image; roadstead:VERSION if empty. The agent starts its own further pods with this image.
image: ""
# A Secret in roadstead-system with which nodes pull the image.
pullSecret: ""
# The value of {{ region }} in class templates. Use the region of the cluster's document.
region: ""

# A join token (`roadstead join CLUSTER --token-file FILE`) and the authorities that sign the replicas' certificates (PEM). The agent needs
# both only until it has its certificate. Instead, you can create the Secret roadstead-agent-join with the keys token and ca.crt.
token: ""
authorities: ""
# Instead of a token: a Secret in roadstead-system with tls.crt, tls.key and ca.crt.
certificateSecret: ""

# The StorageClass for each kind of storage, as in {fast: gp3}.
storage: {}
# How tenants' hostnames are served: `ingress: CLASS=NAMESPACE` with the namespace of the controller, or `gateway: NAMESPACE/NAME`.
ingress: ""
gateway: ""
# The ClusterIssuer of cert-manager that issues a certificate for each hostname.
clusterIssuer: ""
# Whether tenants may move from and to this cluster.
moves: false
kubeletFolder: ""
# The address of this cluster's relay, as HOST:PORT. One of the two clusters of a move needs a relay. Implies `moves`.
copyRelay: ""
# The CSI drivers whose disks are handed over instead of being copied, as in [ebs.csi.aws.com]. Implies `moves`. Remove a driver only when
# no PersistentVolume has the label roadstead.dev/disk-of: the agent needs its rights to restore their reclaim policy.
sharedStorage: []
# Whether classes may have podSecurity: privileged.
allowPrivileged: false
# Whether the agent may read logs, for `roadstead logs`. Kubernetes grants this right for all pods of the cluster.
allowLogs: false

# What the classes contain besides workloads. The agent gets the rights for it.
classes:
  autoscalers: false
  roles: false
  # `exec` steps in `quiesce`.
  commands: false
  # The plural names for each API group, as in {postgresql.cnpg.io: [clusters]}.
  customResources: {}

# Further flags of `roadstead agent`, such as --log-json or --other-storage=STORAGECLASS.
extraArgs: []
# Variables of the agent's container.
env: []
# Replaces the container's resources if not empty.
resources: {}
# Merged into the pods' spec, as for nodeSelector, tolerations or affinity. A list replaces the chart's list of the same name.
podSpec: {}
