# A shop from before Roadstead. Its own policy lets the worker call only the web pod.
{apiVersion: v1, kind: Namespace, metadata: {name: legacy, labels: {app: legacy}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: legacy}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: legacy}
spec: {accessModes: [ReadWriteOnce], storageClassName: testbed-csi, resources: {requests: {storage: 64Mi}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: legacy, annotations: {projectcontour.io/response-timeout: 315s}}
spec:
  ingressClassName: contour
  rules: [{host: legacy.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: worker, namespace: legacy}
spec: {podSelector: {matchLabels: {app: worker}}, policyTypes: [Egress], egress: [{to: [{podSelector: {matchLabels: {app: web}}}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: legacy}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
  - from: [{podSelector: {matchLabels: {app: worker}}}, {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: contour}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker, namespace: legacy}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec: {containers: [{name: worker, image: "testbed.local/pause:1", resources: {requests: {cpu: 10m, memory: 32Mi}}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: legacy}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - name: web
        image: registry.example/shop:1
        command: [python3, /app/shop.py, sqlite]
        env: [{name: OLD_SETTING, value: "1"}]
        resources: {requests: {cpu: 10m, memory: 128Mi}}
        readinessProbe: {httpGet: {port: 8080, path: /ready}, periodSeconds: 1, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /data}]
