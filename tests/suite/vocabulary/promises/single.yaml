apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          args: [--maxmemory, 16mb, --maxmemory-policy, volatile-lru, --maxclients, "300", --save, "600 1", --rename-command, CONFIG, ""]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: sweep}
spec:
  schedule: "15 * * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - {name: sweep, image: "redis:7.0", command: [redis-cli, -h, redis, DEL, "tally:old"]}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: mail}
spec:
  groups:
    - name: mail
      rules:
        - {alert: MailPilesUp, expr: mail_jobs_waiting > 500, for: 5m}
