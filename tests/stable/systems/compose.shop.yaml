services:
  redis:
    command: redis-server --appendonly yes --maxclients 200
