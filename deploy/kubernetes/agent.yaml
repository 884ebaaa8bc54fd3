# What `roadstead join` prints for a cluster eu-1 and the classes of examples/; see ../../docs/guides/join.md.
apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
    pod-security.kubernetes.io/enforce: restricted
  name: roadstead-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
  namespace: roadstead-system
---
apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
    pod-security.kubernetes.io/enforce: restricted
  name: roadstead-gates
---
apiVersion: scheduling.k8s.io/v1
description: >-
  Pods that keep the volumes of a moving tenant mounted, or room for sleeping
  tenants. Tenants' own pods preempt them.
kind: PriorityClass
metadata:
  labels:
    app.kubernetes.io/part-of: roadstead
  name: roadstead-holder
preemptionPolicy: Never
value: -10
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    roadstead.dev/why: >-
      prevents roadstead-agent from taking over other namespaces, and from giving
      tenants rights outside of their namespace
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent-kinds
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: >-
      request.userInfo.username ==
      'system:serviceaccount:roadstead-system:roadstead-agent'
    name: only-the-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      - DELETE
      - CONNECT
      resources:
      - namespaces
      - namespaces/*
    - apiGroups:
      - rbac.authorization.k8s.io
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      - DELETE
      - CONNECT
      resources:
      - rolebindings
    - apiGroups:
      - discovery.k8s.io
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      - DELETE
      - CONNECT
      resources:
      - endpointslices
  validations:
  - expression: "!variables.isNamespace || !has(request.subResource) || request.subResource == ''"
    message: "The agent may not change finalizers or the status of namespaces: `kubectl describe namespace` shows why the namespace is not deleted."
    reason: Forbidden
  - expression: "!variables.isNamespace || request.operation != 'CREATE' || variables.hasNameOfLabel"
    message: >-
      The agent creates tenants' namespaces only. Their label roadstead.dev/tenant is
      the tenant's UID, and their name ends with it. Use another account for other
      namespaces.
    reason: Forbidden
  - expression: "!variables.isNamespace || request.operation == 'CREATE' || variables.tenantBefore != '' || (request.operation == 'UPDATE' && variables.hasNameOfLabel && variables.isManagedByAgent)"
    message: "This namespace is no tenant's: the agent neither changes nor deletes it. The label roadstead.dev/tenant cannot be added to an existing namespace. Use another account for this namespace."
    reason: Forbidden
  - expression: "!variables.isNamespace || request.operation != 'UPDATE' || variables.tenantBefore == '' || variables.tenant == variables.tenantBefore"
    message: "The label roadstead.dev/tenant of a tenant's namespace stays as it is. To remove the namespace, delete the tenant: roadstead delete tenant NAME."
    reason: Forbidden
  - expression: "!variables.isNamespace || request.operation == 'DELETE' || (has(object.metadata.labels) && 'pod-security.kubernetes.io/enforce' in object.metadata.labels && object.metadata.labels['pod-security.kubernetes.io/enforce'] in ['restricted', 'baseline'])"
    message: "A tenant's namespace enforces a Pod Security level out of ['restricted', 'baseline']: change podSecurity in the class, or allow privileged classes with roadstead join --allow-privileged."
    reason: Forbidden
  - expression: >-
      request.resource.group != 'rbac.authorization.k8s.io' ||
      request.resource.resource != 'rolebindings' || request.operation == 'DELETE' || object.roleRef.kind ==
      'Role'
    message: "The agent binds Roles of the tenant's own namespace only, not ClusterRoles: add a Role to the class."
    reason: Forbidden
  - expression: >-
      request.resource.resource != 'endpointslices' ||
      (request.name.matches('-roadstead-ipv[46]$') && (request.operation == 'DELETE' || (object.ports.all(p, p.port
      >= 20000 && p.port < 30000) && (!has(object.endpoints) || object.endpoints == null
      || object.endpoints.all(e, has(e.targetRef) && e.targetRef.namespace ==
      'roadstead-gates')))))
    message: "The agent writes only the EndpointSlices that lead to the shared gate: create other slices with another account."
    reason: Forbidden
  variables:
  - expression: request.resource.group == '' && request.resource.resource == 'namespaces'
    name: isNamespace
  - expression: "object != null && has(object.metadata.labels) && 'roadstead.dev/tenant' in object.metadata.labels ? object.metadata.labels['roadstead.dev/tenant'] : ''"
    name: tenant
  - expression: "oldObject != null && has(oldObject.metadata.labels) && 'roadstead.dev/tenant' in oldObject.metadata.labels ? oldObject.metadata.labels['roadstead.dev/tenant'] : ''"
    name: tenantBefore
  - expression: >-
      variables.tenant.matches('^[0-9a-f]{16}$') && object.metadata.name.endsWith('-'
      + variables.tenant)
    name: hasNameOfLabel
  - expression: >-
      oldObject != null && has(oldObject.metadata.managedFields) &&
      oldObject.metadata.managedFields.exists(f, f.manager == 'roadstead')
    name: isManagedByAgent
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent-kinds
spec:
  policyName: roadstead-agent-kinds
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    roadstead.dev/why: >-
      limits roadstead-agent to its own namespace and to namespaces with the label
      roadstead.dev/tenant; RBAC cannot select namespaces by label
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: >-
      request.userInfo.username ==
      'system:serviceaccount:roadstead-system:roadstead-agent'
    name: only-the-agent
  matchConstraints:
    excludeResourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      - DELETE
      - CONNECT
      resources:
      - namespaces
      - namespaces/*
    namespaceSelector:
      matchExpressions:
      - key: roadstead.dev/tenant
        operator: DoesNotExist
    resourceRules:
    - apiGroups:
      - "*"
      apiVersions:
      - "*"
      operations:
      - CREATE
      - UPDATE
      - DELETE
      - CONNECT
      resources:
      - "*/*"
  validations:
  - expression: namespaceObject != null
    message: "The agent writes no cluster-wide objects: create the object with another account."
    reason: Forbidden
  - expression: >-
      namespaceObject == null || (request.namespace == 'roadstead-system' &&
      request.resource.resource in ['leases', 'configmaps']) || variables.isOwnCertificate ||
      variables.isOwnKey || variables.isOwnProbe || variables.isOfSharedGate
    message: "This namespace is no tenant's: the agent writes in namespaces with the label roadstead.dev/tenant only. Write the object with another account."
    reason: Forbidden
  variables:
  - expression: >-
      request.namespace == 'roadstead-system' && request.resource.group == '' &&
      request.resource.resource == 'secrets' && request.operation in ['CREATE', 'UPDATE']
      && request.name == 'roadstead-agent-identity' && object.type == 'kubernetes.io/tls'
    name: isOwnCertificate
  - expression: >-
      request.namespace == 'roadstead-system' && request.resource.group == '' &&
      request.resource.resource == 'secrets' && request.operation == 'CREATE' &&
      request.name == 'roadstead-agent-key' && object.type == 'Opaque'
    name: isOwnKey
  - expression: >-
      request.namespace == 'roadstead-system' && request.resource.group == '' &&
      request.resource.resource == 'pods' && (!has(request.subResource) ||
      request.subResource == '') && request.name in ['roadstead-probe-listener',
      'roadstead-probe-dialer'] && (request.operation == 'DELETE' || (request.operation == 'CREATE' &&
      !has(object.spec.volumes) && has(object.spec.automountServiceAccountToken) &&
      !object.spec.automountServiceAccountToken && object.spec.containers.all(c, !has(c.env) &&
      !has(c.envFrom)) && !has(object.spec.initContainers)))
    name: isOwnProbe
  - expression: >-
      request.namespace == 'roadstead-gates' && (request.resource.resource in
      ['deployments', 'poddisruptionbudgets', 'networkpolicies'] || (request.resource.resource
      == 'pods' && request.operation == 'CONNECT' && request.subResource ==
      'portforward') || (request.resource.resource == 'secrets' && request.operation != 'DELETE'
      && request.name == 'roadstead-pull' && object.type ==
      'kubernetes.io/dockerconfigjson'))
    name: isOfSharedGate
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
spec:
  policyName: roadstead-agent
  validationActions:
  - Deny
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  annotations:
    roadstead.dev/why: >-
      gives the agent's requests their own queues; other clients may use half of its
      share while it is free
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
spec:
  limited:
    lendablePercent: 50
    limitResponse:
      queuing:
        handSize: 4
        queueLengthLimit: 50
        queues: 32
      type: Queue
    nominalConcurrencyShares: 20
  type: Limited
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  annotations:
    roadstead.dev/why: assigns the agent's requests to its priority level
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
spec:
  distinguisherMethod:
    type: ByNamespace
  matchingPrecedence: 1000
  priorityLevelConfiguration:
    name: roadstead-agent
  rules:
  - resourceRules:
    - apiGroups:
      - "*"
      clusterScope: true
      namespaces:
      - "*"
      resources:
      - "*"
      verbs:
      - "*"
    subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: roadstead-agent
        namespace: roadstead-system
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  annotations:
    roadstead.dev/why: keeps requests for the Lease from waiting behind the agent's other requests
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent-leases
spec:
  distinguisherMethod:
    type: ByNamespace
  matchingPrecedence: 900
  priorityLevelConfiguration:
    name: leader-election
  rules:
  - resourceRules:
    - apiGroups:
      - coordination.k8s.io
      namespaces:
      - roadstead-system
      resources:
      - leases
      verbs:
      - "*"
    subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: roadstead-agent
        namespace: roadstead-system
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    roadstead.dev/why: keeps scalers and operators from starting a stopped tenant
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-stopped-pods
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: >-
      request.userInfo.username !=
      'system:serviceaccount:roadstead-system:roadstead-agent'
    name: not-the-agent
  matchConstraints:
    namespaceSelector:
      matchExpressions:
      - key: roadstead.dev/tenant
        operator: Exists
      - key: roadstead.dev/stopped
        operator: Exists
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - CREATE
      resources:
      - pods
  validations:
  - expression: >-
      (has(object.metadata.labels) &&
      ["roadstead.dev/moves","roadstead.dev/by-hand"].exists(name, name in object.metadata.labels) &&
      !has(object.metadata.ownerReferences)) || (has(object.metadata.labels) &&
      ["roadstead.dev/gate","roadstead.dev/forwarder","acme.cert-manager.io/http01-solver"].exists(name, name in
      object.metadata.labels) && (!has(object.spec.volumes) || !object.spec.volumes.exists(v,
      has(v.persistentVolumeClaim) || has(v.hostPath))))
    message: "This copy of the tenant is stopped: its namespace has the label roadstead.dev/stopped. To work on its volumes, create a pod with the label roadstead.dev/by-hand."
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-stopped-pods
spec:
  policyName: roadstead-stopped-pods
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    roadstead.dev/why: >-
      keeps the deletion of a stopped copy from deleting something outside of the
      cluster
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-stopped-deletion
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: >-
      request.userInfo.username !=
      'system:serviceaccount:roadstead-system:roadstead-agent'
    name: not-the-agent
  matchConstraints:
    namespaceSelector:
      matchExpressions:
      - key: roadstead.dev/tenant
        operator: Exists
      - key: roadstead.dev/stopped
        operator: Exists
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - DELETE
      resources:
      - namespaces
  validations:
  - expression: "!has(oldObject.metadata.annotations) || !('roadstead.dev/outside' in oldObject.metadata.annotations)"
    message: >-
      The namespace's annotation roadstead.dev/outside names a custom resource whose
      finalizer might delete something that the tenant still uses, such as a cloud's
      database. Make the controllers of all such resources keep what they stand for, then
      remove the annotation.
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-stopped-deletion
spec:
  policyName: roadstead-stopped-deletion
  validationActions:
  - Deny
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    roadstead.dev/why: |
      nodes, pods, persistentvolumes: capacity of the cluster, and use by other workloads
      storageclasses, csinodes, csistoragecapacities, volumeattachments of storage.k8s.io: kinds of storage, free attachments, and whether the volumes of a stopped tenant are detached
      nodepools of karpenter.sh: capacity that autoscaled nodes may still add
      events: why a workload has no pods
      pods: ended pods of a stopped tenant, and pods that block an update
      namespaces: one for each tenant
      resourcequotas, limitranges: limits of a tenant
      networkpolicies of networking.k8s.io: allowed traffic from and to a tenant
      configmaps, secrets, serviceaccounts: a tenant's configuration, its secrets (generated, or copied from the template namespace), the accounts of its pods; the agent's own certificate
      persistentvolumeclaims: a tenant's volumes
      services: workloads of classes
      deployments, statefulsets of apps: workloads of classes
      daemonsets of apps: whether pods of an adopted tenant still run
      jobs, cronjobs of batch: workloads of classes
      poddisruptionbudgets of policy: for workloads with two or more replicas
      pods/portforward: orders for the gates that hold tenants' requests
      endpointslices of discovery.k8s.io: leading sleepers' Services to their gate; naming the addresses that a move does not copy
      horizontalpodautoscalers of autoscaling: removal of autoscalers, which would start stopped workloads again
      ingresses of networking.k8s.io: tenants' hostnames
      httproutes of gateway.networking.k8s.io: removal of routes from an earlier setting
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
rules:
- apiGroups:
  - ""
  resources:
  - nodes
  - pods
  - persistentvolumes
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - storage.k8s.io
  resources:
  - storageclasses
  - csinodes
  - csistoragecapacities
  - volumeattachments
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - karpenter.sh
  resources:
  - nodepools
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - get
  - list
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - delete
- apiGroups:
  - ""
  resources:
  - namespaces
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - resourcequotas
  - limitranges
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - configmaps
  - secrets
  - serviceaccounts
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - create
  - patch
- apiGroups:
  - ""
  resources:
  - services
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - deployments
  - statefulsets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - daemonsets
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - batch
  resources:
  - jobs
  - cronjobs
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - pods/portforward
  verbs:
  - get
  - create
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - autoscaling
  resources:
  - horizontalpodautoscalers
  verbs:
  - get
  - list
  - watch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - ingresses
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - gateway.networking.k8s.io
  resources:
  - httproutes
  verbs:
  - get
  - list
  - watch
  - delete
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: roadstead-agent
subjects:
- kind: ServiceAccount
  name: roadstead-agent
  namespace: roadstead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  annotations:
    roadstead.dev/why: |
      leases of coordination.k8s.io: which of the two replicas is active
      configmaps: the newest generation that was acted on
      pods: the two pods that test whether network policies are enforced
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
  namespace: roadstead-system
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - create
  - update
  - patch
- apiGroups:
  - ""
  resources:
  - configmaps
  verbs:
  - get
  - create
  - update
  - patch
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - create
  - delete
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
  namespace: roadstead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: roadstead-agent
subjects:
- kind: ServiceAccount
  name: roadstead-agent
  namespace: roadstead-system
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    roadstead.dev/why: nothing needs to connect to the agent
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
  namespace: roadstead-system
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: roadstead-agent
  policyTypes:
  - Ingress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    roadstead.dev/why: the agent tests with it whether this cluster enforces network policies
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-probe-listener
  namespace: roadstead-system
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          roadstead.dev/probe: dialer
    ports:
    - port: 7431
      protocol: TCP
    - port: 7433
      protocol: TCP
  podSelector:
    matchLabels:
      roadstead.dev/probe: listener
  policyTypes:
  - Ingress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    roadstead.dev/why: the agent tests with it whether this cluster enforces network policies
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-probe-dialer
  namespace: roadstead-system
spec:
  egress:
  - ports:
    - port: 7431
      protocol: TCP
    - port: 7432
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          roadstead.dev/probe: listener
  podSelector:
    matchLabels:
      roadstead.dev/probe: dialer
  policyTypes:
  - Egress
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
  namespace: roadstead-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: roadstead-agent
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/name: roadstead-agent
    app.kubernetes.io/part-of: roadstead
  name: roadstead-agent
  namespace: roadstead-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: roadstead-agent
  template:
    metadata:
      labels:
        app.kubernetes.io/name: roadstead-agent
        app.kubernetes.io/part-of: roadstead
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: roadstead-agent
              topologyKey: kubernetes.io/hostname
            weight: 100
      containers:
      - args:
        - --cluster=eu-1
        - --server=r1.example.com:7420
        - --server=r2.example.com:7420
        - --server=r3.example.com:7420
        - --cert=/pki/tls.crt
        - --key=/pki/tls.key
        - --ca=/pki/ca.crt
        - --probe-image=roadstead:0.1.0
        - --storage=fast=gp3
        - --ingress=nginx=ingress-nginx
        command:
        - roadstead
        - agent
        image: roadstead:0.1.0
        name: agent
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 200m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /pki
          name: pki
          readOnly: true
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: roadstead-agent
      volumes:
      - name: pki
        secret:
          defaultMode: 288
          secretName: agent-pki
