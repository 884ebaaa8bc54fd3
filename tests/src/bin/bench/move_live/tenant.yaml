apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: shop}
spec: {owner: shop, class: shop@1.0.0, hostnames: [shop.example]}
