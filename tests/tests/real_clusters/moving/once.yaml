# A Job that must not run again after a move, and a CronJob that must not catch up after a return.
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: once
        image: testbed.local/guest:1
        command: [/guest, append, /dev/null, done]
        resources: {requests: {cpu: 10m, memory: 16Mi}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: leap-day}
spec:
  schedule: "0 0 29 2 *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
          - name: once
            image: testbed.local/guest:1
            command: [/guest, append, /dev/null, done]
            resources: {requests: {cpu: 10m, memory: 16Mi}}
