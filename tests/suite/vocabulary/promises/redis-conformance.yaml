images:
  registry.example/kiosk:1: ./kiosk/kiosk.py
systems:
  single: { features: promises.feature, manifests: single.yaml }
  trio: { features: promises.feature, manifests: trio.yaml }
  shards: { features: promises.feature, manifests: shards/compose.yaml }
  kiosk: { features: promises.feature, manifests: kiosk/compose.yaml }
  chart:
    features: promises.feature
    manifests: chart
    variants:
      small: { values: [chart/values-small.yaml] }
