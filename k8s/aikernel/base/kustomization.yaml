apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - secret.yaml
  - statefulset.yaml
  - services.yaml
  - disruption-budget.yaml
  - network-policy.yaml
  - monitoring/service-monitor.yaml
  - monitoring/pod-monitor.yaml
  - monitoring/rules.yaml
# The generated names end in a hash of the content: a change restarts the pods, one after the other.
configMapGenerator:
  - name: redis-cluster
    namespace: aikernel
    envs:
      - cluster.env
  - name: redis-config
    namespace: aikernel
    files:
      - redis.conf
      - sentinel.conf
  - name: redis-scripts
    namespace: aikernel
    files:
      - scripts/cli
      - scripts/noticed
      - scripts/ready
      - scripts/restore
      - scripts/sentinel-cli
      - scripts/start-redis
      - scripts/start-sentinel
      - scripts/step-down
  # Grafana's sidecar loads what has the label. No pod uses it, and a hash would leave the old one beside the new.
  - name: redis-dashboard
    namespace: aikernel
    files:
      - monitoring/redis-cache-dashboard.json
    options:
      disableNameSuffixHash: true
      labels:
        grafana_dashboard: "1"
