# The hit rate in the alerts and the dashboard comes from the cache's clients.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: catalog-api
  namespace: aikernel
  labels:
    app: catalog-api
spec:
  selector:
    matchLabels:
      app: catalog-api
  podMetricsEndpoints:
    - port: http
      interval: 15s
