apiVersion: v1
kind: Pod
metadata: {name: redis}
spec: {containers: [{name: redis, image: 'redis:7'}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop, release: first}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: shop
        image: busybox:1.36
        command: [sleep, '600']
        readinessProbe: {exec: {command: ['true']}, initialDelaySeconds: 4, periodSeconds: 1}
        volumeMounts: [{name: state, mountPath: /state}]
      volumes: [{name: state, persistentVolumeClaim: {claimName: state}}]
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: state}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
