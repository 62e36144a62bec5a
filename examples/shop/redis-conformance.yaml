systems:
  shop: { features: features, manifests: k8s }
