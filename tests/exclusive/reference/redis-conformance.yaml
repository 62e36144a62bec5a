systems:
  cache:
    features: aikernel.feature
    manifests: ../../../k8s/aikernel
  tenants:
    features: mcp.feature
    manifests: ../../../k8s/mcp
