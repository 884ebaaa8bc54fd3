apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{name: web, port: 80, targetPort: 8080}, {name: a, port: 9001}, {name: b, port: 9002}, {name: c, port: 9003}]
