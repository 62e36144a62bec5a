apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  serviceName: peers
  replicas: 2
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: redis
          image: redis:VERSION
          resources: { limits: { memory: 1Gi } }
          command:
            - sh
            - -c
            - |
              case $(hostname) in *-0) role="--logfile redis.log" ;; *) role="--replicaof redis-0.peers 6379" ;; esac
              exec redis-server --protected-mode no --requirepass made-up-1 --masterauth made-up-1 --repl-diskless-sync-delay 0 $role
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: echo }
spec:
  selector: { matchLabels: { app: echo } }
  template:
    metadata: { labels: { app: echo } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: echo, image: "registry.example/echo:1", args: [--mode, quiet] }]
---
{ apiVersion: v1, kind: Service, metadata: { name: peers }, spec: { clusterIP: None, selector: { app: redis }, ports: [{ port: 6379 }] } }
---
apiVersion: v1
kind: Service
metadata: { name: redis, annotations: { example.org/public: "true" } }
spec: { type: NodePort, selector: { statefulset.kubernetes.io/pod-name: redis-0 }, ports: [{ port: 6379 }] }
---
{ apiVersion: v1, kind: Service, metadata: { name: echo }, spec: { selector: { app: echo }, ports: [{ port: 8080 }] } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: weak }, data: { password: Y2hhbmdlbWU= } }
---
{ apiVersion: v1, kind: Secret, metadata: { name: strong }, stringData: { password: made-up-and-long } }
---
{ apiVersion: v1, kind: ConfigMap, metadata: { name: notes }, data: { text: "# appendonly yes\nappendonly no" } }
---
{ apiVersion: v1, kind: ConfigMap, metadata: { name: limits }, data: { app.json: '{"cache": {"ttl": 60}}' } }
