apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: peers
  replicas: 3
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          command: [sh, -c, 'case $(hostname) in *-0) exec redis-server --protected-mode no;; *) exec redis-server --protected-mode no --replicaof redis-0.peers 6379;; esac']
          readinessProbe:
            periodSeconds: 1
            exec: {command: [sh, -c, 'redis-cli info replication | grep -E "role:master|master_link_status:up"']}
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, selector: {app: redis}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Service
metadata: {name: writes}
spec: {selector: {statefulset.kubernetes.io/pod-name: redis-0}, ports: [{port: 6379}]}
