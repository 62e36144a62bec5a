# redis-conformance with all the programs that it runs. Pods are namespaces inside the container, which Docker allows with --privileged:
#
#   docker run --rm --privileged -v "$PWD:/work" redis-conformance verify k8s
#
# In a checkout:
#
#   docker build --tag redis-conformance .
#
# `--build-context program=DIR` takes the program from DIR instead. It must be built for the glibc of Debian 13 or older.
FROM rust:1.100-trixie AS build
COPY . /source
RUN cargo install --locked --path /source --features docker,kind,k3d --root /built

FROM scratch AS program
COPY --from=build /built/bin/redis-conformance /

FROM golang:1-trixie AS helm
RUN CGO_ENABLED=0 go install helm.sh/helm/v4/cmd/helm@v4.2.0

FROM debian:trixie-slim
RUN apt-get update -q \
 && apt-get install -q -y --no-install-recommends \
      busybox-static ca-certificates curl docker-cli docker-compose git jq kubectl nftables openssl \
      postgresql prometheus prometheus-redis-exporter redis-server uidmap \
 && git config --system safe.directory /work \
 && rm -rf /var/lib/apt/lists/*
COPY --from=helm /go/bin/helm /usr/local/bin/
COPY --from=program /redis-conformance /usr/local/bin/
WORKDIR /work
ENTRYPOINT ["redis-conformance"]
