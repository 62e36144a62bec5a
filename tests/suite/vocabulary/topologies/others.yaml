apiVersion: apps/v1
kind: Deployment
metadata: { name: notes }
spec:
  replicas: 1
  selector: { matchLabels: { app: notes } }
  template:
    metadata: { labels: { app: notes } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: notes, image: "registry.example/notes:1" }]
---
apiVersion: v1
kind: Service
metadata: { name: notes }
spec: { selector: { app: notes }, ports: [{ port: 8080 }] }
---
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
apiVersion: batch/v1
kind: CronJob
metadata: { name: report }
spec:
  schedule: "0 3 * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{ name: report, image: "registry.example/notes:1", command: [echo, reported] }]
