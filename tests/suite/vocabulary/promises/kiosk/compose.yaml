services:
  redis: {image: "redis:7.0", restart: always}
  kiosk: {image: "registry.example/kiosk:1", restart: always, ports: ["8080:8080"]}
