services:
  redis:
    image: redis:7
    restart: always
    command: redis-server --requirepass made-up-for-compose --appendonly yes --appendfsync always
    volumes: [data:/data]
  notes: { image: "registry.example/notes:1", restart: always, stop_grace_period: 1s }
  calculator: { image: "mcp-calculator-server:1.0", restart: always, stop_grace_period: 1s }
  report: { image: "registry.example/notes:1", entrypoint: [echo, reported] }
volumes:
  data:
