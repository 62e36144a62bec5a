# Checks two open Redis with default settings, and an overlay that leaves them as they are.
mkdir open && cd open
printf 'services:\n  a: {image: "redis:7", ports: [6379]}\n  b: {image: "redis:7", ports: [6379]}\n' >compose.yaml
printf 'services:\n  a: {}\n  web: {image: web}\n' >compose.web.yaml
redis-conformance check --format json
