x-node: &node
  image: redis:7.0
  restart: always
  command: redis-server --cluster-enabled yes --cluster-node-timeout 2000 --appendonly yes --maxmemory 32mb
services:
  a: *node
  b: *node
  c: *node
  d: *node
  e: *node
  f: *node
  create:
    image: redis:7.0
    command: [sh, -c, "until redis-cli --cluster create a:6379 b:6379 c:6379 d:6379 e:6379 f:6379 --cluster-replicas 1 --cluster-yes; do sleep 1; done"]
