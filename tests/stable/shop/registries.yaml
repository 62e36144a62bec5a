registries:
  offline: true
  mirrors:
    docker.io: https://mirror.example/docker
  # Offline, the file only has to exist.
  authorities: [./registries.yaml]
  cache-limit: 2 GB
