systems:
  shop: { features: shop.feature, manifests: k8s }
