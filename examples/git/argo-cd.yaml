# Lets Argo CD apply the folder `tenants` of a repository. Add the health check to your existing ConfigMap argocd-cm.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: tenants
  namespace: argocd
spec:
  project: default
  source: {repoURL: "https://git.example.com/customers.git", targetRevision: main, path: tenants}
  destination: {server: "https://kubernetes.default.svc", namespace: shops}
  syncPolicy:
    # Pruning an object keeps its tenant, unless the object confirms its deletion.
    automated: {prune: true, selfHeal: true}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
  namespace: argocd
  labels: {app.kubernetes.io/part-of: argocd}
data:
  resource.customizations.health.roadstead.dev_Tenant: |
    local status = obj.status or {}
    local health = {status = "Progressing", message = "the bridge has not seen this version yet"}
    if status.observedGeneration ~= obj.metadata.generation then
      return health
    end
    for _, condition in ipairs(status.conditions or {}) do
      health.message = condition.message
      if condition.type == "Stalled" then
        health.status = "Degraded"
        return health
      elseif condition.status == "True" then
        health.status = "Healthy"
      elseif condition.reason == "Hibernated" then
        health.status = "Suspended"
      end
    end
    return health
