images:
  registry.example/shop/redis:7: redis-server
limits:
  manifests/shop.yaml:
    require: [container-killed]
    max-outage: 1ms
    max-loss: 1s
    operator-failover: 90s
