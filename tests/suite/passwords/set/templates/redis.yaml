apiVersion: apps/v1
kind: StatefulSet
metadata: { name: orders }
spec:
  selector: { matchLabels: { app: orders } }
  template:
    metadata: { labels: { app: orders } }
    spec:
      containers:
        - name: redis
          image: redis:7-alpine
          args: {{ concat (list "--appendonly" .Values.appendonly "--maxmemory-policy" .Values.policy "--save" "" "--requirepass" .Values.login) .Values.flags | toJson }}
          env: [{ name: PIN, value: {{ quote .Values.pin }} }]
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
