$patch: delete
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: catalog-api
  namespace: aikernel
