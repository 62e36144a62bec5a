services:
  redis:
    image: redis:7
    restart: always
    command: redis-server --repl-diskless-sync-delay 0 --min-replicas-max-lag 2 --min-replicas-to-write 0
  copy:
    image: redis:7
    restart: always
    command: redis-server --replicaof redis 6379
