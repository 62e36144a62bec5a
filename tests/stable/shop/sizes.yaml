images:
  registry.example/shop/redis:7: redis-server
data-budget: 64MiB
data-size: 2MiB
