# Every key of a login. They are for another workload, so the files are not read.
images:
  registry.example/shop/redis:7: redis-server
clients:
  - {workload: other, username: app, password-env: HOME}
  - {workload: other, password-file: clients.yaml, ca-file: clients.yaml, cert-file: clients.yaml, key-file: clients.yaml}
