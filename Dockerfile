# redis-conformance with all the programs that it runs. Pods are namespaces inside the container, which Docker allows with --privileged:
#
#   docker run --rm --privileged -v "$PWD:/work" redis-conformance verify k8s
#
# The build context is a folder that holds the program, built for the glibc of Debian 13 or older:
#
#   cargo build --profile dist && docker build --tag redis-conformance --file Dockerfile target/dist
FROM golang:1-trixie AS helm
RUN CGO_ENABLED=0 go install helm.sh/helm/v4/cmd/helm@v4.2.0

FROM debian:trixie-slim
RUN apt-get update -q \
 && apt-get install -q -y --no-install-recommends \
      ca-certificates docker-cli docker-compose git kubectl nftables openssl postgresql prometheus prometheus-redis-exporter redis-server uidmap \
 && git config --system safe.directory /work \
 && rm -rf /var/lib/apt/lists/*
COPY --from=helm /go/bin/helm /usr/local/bin/
COPY redis-conformance /usr/local/bin/
WORKDIR /work
ENTRYPOINT ["redis-conformance"]
