# A console for people, and an MQTT broker for devices. See docs/start/device-manager.md.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: device-manager}
spec:
  version: 1.0.0
  requests: {cpu: 1, memory: 2Gi, pods: 3, largestPod: {cpu: 500m, memory: 1Gi}}
  volumes: [{name: state, size: 5Gi, grow: true}]
  secrets:
  - {name: broker, generate: {CONSOLE_PASSWORD: 32}}
  - name: console
    generate: {ENROLMENT_TOKEN: 48}
    data: {BROKER_URL: "mqtt://console:{{ secrets.broker.CONSOLE_PASSWORD | urlencode }}@broker:1883"}
  - {name: broker-tls, createdBy: Certificate/broker}
  network:
    expose: {service: console, port: 80, https: true, maxBodySize: 1Gi, timeout: 10m}
    open:
    - {service: mqtt, port: 8883, from: anywhere}
    - {service: broker, port: 9090, from: {namespaces: [monitoring]}}
  manifests: [manifests.yaml]
  quiesce: {steps: [{scale: Deployment/console}, {scale: StatefulSet/broker}]}
  retain: 7d
---
apiVersion: roadstead.dev/v1
kind: Tenant
metadata: {name: acme-devices}
spec: {owner: acme-gmbh, class: device-manager@1.0.0, hostnames: [devices.acme.example]}
