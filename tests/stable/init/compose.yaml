services:
  redis:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always
    restart: always
    volumes: [data:/data]
  worker:
    image: registry.example/shop/worker:1
    environment: [CELERY_BROKER_URL=redis://redis:6379/0]
volumes:
  data:
