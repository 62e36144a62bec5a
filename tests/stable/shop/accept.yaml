images:
  registry.example/shop/redis:7: redis-server
accept:
  - finding: volume-replaced
    reason: the data was copied
    path: manifests
