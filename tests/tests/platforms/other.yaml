apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: other}
spec: {owner: rival-ag, class: plain@1.0.0, hostnames: [other.example]}
