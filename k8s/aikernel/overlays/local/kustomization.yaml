# The cache on a cluster that has neither the class "fast-ssd" nor the Prometheus Operator, such as kind: its default class.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - path: default-class.yaml
    target:
      kind: StatefulSet
      name: redis
  - path: no-service-monitor.yaml
  - path: no-pod-monitor.yaml
  - path: no-rules.yaml
