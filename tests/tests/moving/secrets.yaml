apiVersion: roadstead.dev/v1
kind: Policy
metadata: {name: default}
spec: {silentAfter: 1h, moves: {maxStop: 1h}}
---
# Each start of a tenant appends the password that it finds to the file `starts`.
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: mailer}
spec:
  version: 1.0.0
  requests: {cpu: 10m, memory: 16Mi, pods: 1, largestPod: {cpu: 10m, memory: 16Mi}}
  volumes: [{name: data, size: 1Gi}]
  secrets:
  - {name: smtp, given: [password], onChange: restart}
  - {name: licence, given: [key], optional: true}
  - {name: db, generate: {password: 32}, data: {user: mailer}}
  manifests: [probed.yaml]
  local:
    main: {run: [sh, -c, "echo $(cat $ROADSTEAD_SECRETS/smtp/password) >> {{ volumes.data }}/starts; exec sleep 3600"]}
