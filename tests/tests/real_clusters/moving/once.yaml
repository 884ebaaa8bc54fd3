# A Job that must not run again after a move.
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
