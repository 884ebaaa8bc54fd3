# Lets Flux apply the folder `tenants` of the GitRepository `customers`. The Kustomization is ready when all customers can be served.
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: tenants
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: customers}
  path: ./tenants
  interval: 10m
  timeout: 10m
  # Pruning an object keeps its tenant, unless the object confirms its deletion.
  prune: true
  wait: true
  # Without these expressions, Flux would wait for a hibernated tenant until the timeout.
  healthCheckExprs:
    - apiVersion: roadstead.dev/v1
      kind: Tenant
      inProgress: status.observedGeneration != metadata.generation
      failed: status.conditions.exists(c, c.type == 'Stalled')
      current: status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'Hibernated'))
