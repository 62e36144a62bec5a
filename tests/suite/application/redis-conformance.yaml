images:
  registry.example/notes:1: ./notes.py
systems:
  notes: { features: steps.feature, manifests: manifests.yaml }
