# The class has no version, so roll-outs choose it. `desired` is omitted, so operators may hibernate the tenant.
apiVersion: roadstead.dev/v1
kind: Tenant
metadata:
  name: anvils
  namespace: shops
spec:
  owner: acme
  class: shop-small
  hostnames: [anvils.example.com]
  values: {theme: dark}
  labels: {plan: pro}
