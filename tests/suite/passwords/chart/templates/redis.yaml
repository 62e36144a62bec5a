apiVersion: apps/v1
kind: Deployment
metadata: { name: redis }
spec:
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      containers:
        - name: redis
          image: redis:7-alpine
          env: [{ name: LOGIN, value: "{{ .Values.auth.password }} {{ .Values.auth.token }}" }]
