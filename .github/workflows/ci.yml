# ci/run for every change; ci/full once a week and on request. Nodes are kind's own images.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  # There every run goes to Docker or a cluster, and the program is only its client.
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: |
          rustup toolchain install 1.95 --profile minimal
          cargo +1.95 check --locked --all-features --bins --test kind --test guarantees
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      LEVEL: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'full' || 'run' }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
          key: ci-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
          restore-keys: ci-${{ runner.os }}-
      # Pods of the local target are namespaces of an ordinary user; seven nodes watch more files than the runner allows.
      - run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo sysctl -w fs.inotify.max_user_watches=524288 fs.inotify.max_user_instances=512
      - run: |
          rustup toolchain install 1.95 --profile minimal --component clippy,rustfmt
          rustup default 1.95
      # Go checks what it downloads against its public log.
      - run: |
          go install sigs.k8s.io/kind@v0.33.0
          echo "$(go env GOPATH)/bin" >>"$GITHUB_PATH"
      - run: ci/"$LEVEL" --kind
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: evidence
          path: |
            .redis-conformance/evidence
            target/tmp/features
          include-hidden-files: true
          if-no-files-found: ignore
