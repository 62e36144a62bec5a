# Each replica starts with the headless Service of the first master, also after a failover.
apiVersion: v1
kind: Service
metadata: {name: first}
spec: {clusterIP: None, selector: {app: first}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Service
metadata: {name: others}
spec: {clusterIP: None, selector: {app: others}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Service
metadata: {name: sentinel}
spec: {selector: {app: sentinel}, ports: [{port: 26379}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: first}
spec:
  serviceName: first
  replicas: 1
  selector: {matchLabels: {app: first}}
  template:
    metadata: {labels: {app: first}}
    spec:
      containers:
        - name: redis
          image: redis:7
          args: [--appendonly, 'yes']
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: others}
spec:
  serviceName: others
  replicas: 2
  selector: {matchLabels: {app: others}}
  template:
    metadata: {labels: {app: others}}
    spec:
      containers:
        - name: redis
          image: redis:7
          args: [--appendonly, 'yes', --replicaof, first.default.svc.cluster.local, '6379']
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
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
          command:
            - sh
            - -c
            - |
              until redis-cli -h first ping; do sleep 1; done
              cat >/tmp/sentinel.conf <<END
              sentinel resolve-hostnames yes
              sentinel monitor shop first.default.svc.cluster.local 6379 2
              sentinel down-after-milliseconds shop 3000
              sentinel failover-timeout shop 10000
              END
              exec redis-sentinel /tmp/sentinel.conf
