# For .github/workflows/gate.yml. At the top of the checkout, it would also apply to the tests and to README's commands.
systems:
  mcp:
    manifests: ../k8s/mcp
  agentsmith:
    manifests: ../k8s/agentsmith
  aikernel:
    manifests: ../k8s/aikernel
