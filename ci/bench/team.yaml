# Ten manifests of one team, for ci/bench/check: a Redis that gets a warning, and two applications.
apiVersion: v1
kind: Namespace
metadata: {name: TEAM}
---
apiVersion: v1
kind: Secret
metadata: {name: redis, namespace: TEAM}
stringData: {password: example-of-TEAM}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: redis, namespace: TEAM}
data:
  redis.conf: |
    dir /data
    save 60 1
    maxmemory 256mb
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: redis, namespace: TEAM}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 2Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis, namespace: TEAM}
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      containers:
        - name: redis
          image: redis:7.4
          args: [/etc/redis/redis.conf, --requirepass, $(PASSWORD)]
          env:
            - name: PASSWORD
              valueFrom:
                secretKeyRef: {name: redis, key: password}
          resources:
            limits: {memory: 768Mi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/redis}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: redis}
        - name: config
          configMap: {name: redis}
---
apiVersion: v1
kind: Service
metadata: {name: redis, namespace: TEAM}
spec:
  selector: {app: redis}
  ports:
    - port: 6379
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: TEAM}
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
        - name: web
          image: registry.example/web:1.4.2
          ports:
            - containerPort: 8080
          env:
            - {name: REDIS_HOST, value: redis}
            - name: REDIS_PASSWORD
              valueFrom:
                secretKeyRef: {name: redis, key: password}
          readinessProbe:
            httpGet: {path: /health, port: 8080}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: TEAM}
spec:
  selector: {app: web}
  ports:
    - port: 8080
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker, namespace: TEAM}
spec:
  replicas: 2
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      containers:
        - name: worker
          image: registry.example/worker:1.4.2
          ports:
            - containerPort: 9090
          env:
            - {name: REDIS_HOST, value: redis}
            - name: REDIS_PASSWORD
              valueFrom:
                secretKeyRef: {name: redis, key: password}
          readinessProbe:
            httpGet: {path: /health, port: 9090}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
---
apiVersion: v1
kind: Service
metadata: {name: worker, namespace: TEAM}
spec:
  selector: {app: worker}
  ports:
    - port: 9090
