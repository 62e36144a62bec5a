apiVersion: v1
kind: Pod
metadata: { name: redis, labels: { app: redis } }
spec:
  containers: [{ name: redis, image: "redis:7-alpine" }]
---
apiVersion: v1
kind: Service
metadata: { name: redis }
spec: { selector: { app: redis }, ports: [{ port: 6379 }] }
---
# Unrelated to Redis, without replicas, in another namespace, and closed by a policy.
apiVersion: apps/v1
kind: Deployment
metadata: { name: notes, namespace: office }
spec:
  replicas: 0
  selector: { matchLabels: { app: notes } }
  template:
    metadata: { labels: { app: notes } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: notes, image: "registry.example/notes:1", envFrom: [{ configMapRef: { name: notes } }] }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: notes, namespace: office }
data: { GREETING: hello }
---
apiVersion: v1
kind: Service
metadata: { name: notes, namespace: office }
spec: { clusterIP: None, selector: { app: notes }, ports: [{ port: 80, targetPort: 8080 }] }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: closed, namespace: office }
spec: { podSelector: {}, policyTypes: [Ingress] }
---
# Other scenarios start a server on this port without replicas.
apiVersion: apps/v1
kind: Deployment
metadata: { name: calculator }
spec:
  selector: { matchLabels: { app: calculator } }
  template:
    metadata: { labels: { app: calculator } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: server, image: "mcp-calculator-server:1.0" }]
---
apiVersion: v1
kind: Service
metadata: { name: calculator }
spec: { selector: { app: calculator }, ports: [{ port: 8000 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: pair }
spec:
  replicas: 2
  serviceName: pair
  selector: { matchLabels: { app: pair } }
  template:
    metadata: { labels: { app: pair } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: idle, image: "registry.example/notes:1", command: [sleep, infinity] }]
