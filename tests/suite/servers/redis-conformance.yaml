systems:
  example:
    features: example.feature
    manifests: ../../../k8s/mcp
