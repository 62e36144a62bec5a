images:
  portal: app/portal.py
systems:
  portal: { features: sessions.feature, manifests: compose.yaml }
