services:
  redis:
    image: redis:7-alpine
    command: redis-server --appendonly yes --requirepass plantedcompose
    environment:
      REDIS_AUTH: plantedauth
      DB_PWD: plantedpwd
      FILLED_IN: planteddotenv
