# The image; roadstead:VERSION if empty.
image: ""
imagePullSecrets: []

# Whether the first replica may create a new group. Set it to false after the installation: otherwise the first replica creates a second,
# empty group if it loses its volume while all other replicas are down.
newGroup: true

# Set either `secret` or `certManager.enabled`.
certificates:
  # A Secret with the files of `roadstead pki`: replica.crt, replica.key, issuer.crt, issuer.key, ca.crt and, if you revoke, crl.pem.
  secret: ""
  certManager:
    enabled: false
    # A cert-manager issuer that puts ca.crt into its Secrets, as in {kind: ClusterIssuer, name: company}. Every certificate of this
    # issuer with a Roadstead role is trusted. If empty, the chart creates its own authority.
    issuerRef: {}
    # Names of people or programs. Each gets a certificate with the role admin, in the Secret RELEASE-admin-NAME.
    admins: [admin]

# The volume of each replica. Every acknowledged write waits until two volumes have synced it: choose a class with low latency.
storage:
  # The cluster's default class if empty.
  className: ""
  size: 20Gi
  # Volumes without a CSI driver need ReadWriteOnce. Before Kubernetes 1.32, so do those of a driver without `fsGroupPolicy: File`.
  accessMode: ReadWriteOncePod

# The Service for clients and agents.
service:
  type: ClusterIP
  annotations: {}

# The state is kept in memory. These limits suit up to 100,000 tenants; docs/reference/service.md has a table of sizes.
resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 4Gi}

# Whether each replica needs its own node. Replicas on one node fail together.
separateNodes: true

# Further flags of `roadstead server run`, such as --log-json.
extraArgs: []
podAnnotations: {}
# Merged into the pods' spec, as for nodeSelector, tolerations or affinity. A list replaces the chart's list of the same name.
podSpec: {}

# Serves the API as HTTP and JSON, for callers with a token. With `certificates.secret`, that Secret also needs portal.crt and portal.key,
# from `roadstead pki issue issuer portal --portal`.
portal:
  enabled: false
  replicas: 2
  # Set either `tlsSecret` or `behindEntry`. The Secret has tls.crt and tls.key for the portal's hostname.
  tlsSecret: ""
  # Serves plain HTTP, because an Ingress or a Gateway ends TLS. Let only that entry connect to the portal.
  behindEntry: false
  # A Secret whose key logins.yaml names providers of logins. With it, the portal also serves the page. See docs/guides/logins.md.
  loginsSecret: ""
  service:
    type: ClusterIP
    annotations: {}
  resources:
    requests: {cpu: 200m, memory: 256Mi}
    limits: {memory: 2Gi}
  # Further flags of `roadstead portal`, such as --rate=1000.
  extraArgs: []
  # Merged into the spec of the portal's pods.
  podSpec: {}

# Joins the connections of two clusters when a tenant moves. It has no key, and passes on only encrypted data.
relay:
  enabled: false
  # All clusters must reach port 7440 of this Service.
  service:
    type: LoadBalancer
    annotations: {}
  resources:
    requests: {cpu: 200m, memory: 128Mi}
    limits: {memory: 2Gi}
  # Merged into the spec of the relay's pod.
  podSpec: {}

# Regular backups of the service into a BackupStore. With `certificates.secret`, that Secret also needs the files of
# `roadstead pki issue operator roadstead-backup`, as backup.crt and backup.key.
backup:
  # The name of the BackupStore; no backups if empty. The pod is ready while its backups succeed, so declare the store first.
  store: ""
  # A Secret with the bucket's variables. After a successful backup, they also become the store's credentials.
  credentialsSecret: ""
  every: 1h
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 2Gi}
  # Merged into the spec of the pod.
  podSpec: {}

# Tenants from Kubernetes objects of the kind Tenant. With `certificates.secret`, that Secret also needs the files of
# `roadstead pki issue client roadstead-bridge`, as bridge.crt and bridge.key.
bridge:
  # The owners whose tenants each namespace may declare, as in {team-a: [acme], shops: ["*"]}; no bridge if empty.
  namespaces: {}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}
  # Merged into the spec of the pod.
  podSpec: {}
