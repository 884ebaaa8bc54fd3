{apiVersion: roadstead.dev/v1, kind: Pool, metadata: {name: home}, spec: {kind: home}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: old}, spec: {pool: home, provider: own, region: eu-1}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: new}, spec: {pool: home, provider: own, region: eu-1}}
