# A kind that no class brings.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: keys.vault.example}
spec:
  group: vault.example
  scope: Namespaced
  names: {kind: Key, plural: keys}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
