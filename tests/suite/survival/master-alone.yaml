apiVersion: v1
kind: Service
metadata: {name: redis-master}
spec: {clusterIP: None, selector: {app: redis, role: master}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Service
metadata: {name: redis-replica}
spec: {clusterIP: None, selector: {app: redis, role: replica}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Service
metadata: {name: sentinel}
spec: {selector: {app: sentinel}, ports: [{port: 26379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis-master}
spec:
  serviceName: redis-master
  replicas: 1
  selector: {matchLabels: {app: redis, role: master}}
  template:
    metadata: {labels: {app: redis, role: master}}
    spec:
      initContainers:
      - {name: slow, image: redis:7, command: [sleep, '15']}
      containers:
      - name: redis
        image: redis:7
        args: [--appendonly, 'yes', --replica-announce-ip, redis-master-0.redis-master.default.svc.cluster.local]
        ports: [{containerPort: 6379}]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis-replica}
spec:
  serviceName: redis-replica
  replicas: 2
  selector: {matchLabels: {app: redis, role: replica}}
  template:
    metadata: {labels: {app: redis, role: replica}}
    spec:
      containers:
      - name: redis
        image: redis:7
        command: [sh, -c]
        args:
        - exec redis-server --appendonly yes --replicaof redis-master-0.redis-master.default.svc.cluster.local 6379 --replica-announce-ip "$HOSTNAME.redis-replica.default.svc.cluster.local"
        ports: [{containerPort: 6379}]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: sentinel}
data:
  sentinel.conf: |
    port 26379
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel monitor mymaster redis-master-0.redis-master.default.svc.cluster.local 6379 2
    sentinel down-after-milliseconds mymaster 2000
    sentinel failover-timeout mymaster 3000
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: sentinel}
spec:
  replicas: 3
  selector: {matchLabels: {app: sentinel}}
  template:
    metadata: {labels: {app: sentinel}}
    spec:
      containers:
      - name: sentinel
        image: redis:7
        command: [sh, -c, 'cp /conf/sentinel.conf /tmp/s.conf && exec redis-sentinel /tmp/s.conf']
        ports: [{containerPort: 26379}]
        volumeMounts: [{name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: sentinel}}]
