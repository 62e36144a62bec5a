# ci/run and the guarantees on kind for every change; the lanes of ci/full once a week and on request. Nodes are kind's own images.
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
          rustup toolchain install 1.100 --profile minimal
          cargo +1.100 check --locked --workspace --features aws-lc-rs,docker,k3d,kind --all-targets
  # Three machines share the guarantees, each with a cluster of its own.
  kind:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      REDIS_CONFORMANCE_SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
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
          key: kind-${{ hashFiles('Cargo.lock') }}
          restore-keys: kind-
      - run: |
          rustup toolchain install 1.100 --profile minimal
          rustup default 1.100
      - run: ci/bootstrap --all
      - run: cargo test --locked --features kind --test guarantees -- --skip 'local::'
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: evidence-kind-${{ matrix.shard }}
          path: .redis-conformance/evidence
          include-hidden-files: true
          if-no-files-found: ignore
  # The other jobs run this machine's programs in the pods of the local target. Users pull images.
  official-images:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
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
          key: official-images-${{ hashFiles('Cargo.lock') }}
          restore-keys: official-images-
      - run: |
          rustup toolchain install 1.100 --profile minimal
          rustup default 1.100
      - run: ci/bootstrap --all
      - run: cargo build --package redis-conformance --locked --profile quick
      - run: ci/official-images target/quick/redis-conformance
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: evidence-official-images
          path: .redis-conformance/evidence
          include-hidden-files: true
          if-no-files-found: ignore
  # README's second command, with no set-up but Rust's version.
  ci:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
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
          key: ci-${{ runner.arch }}-${{ hashFiles('Cargo.lock') }}
          restore-keys: ci-${{ runner.arch }}-
      - run: |
          rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt
          rustup default 1.100
      - run: ci/run --kind
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: evidence-${{ runner.arch }}
          path: |
            .redis-conformance/evidence
            target/tmp/features
          include-hidden-files: true
          if-no-files-found: ignore
  lanes:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(ci/full --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"
  full:
    needs: lanes
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        lane: ${{ fromJSON(needs.lanes.outputs.names) }}
        exclude:
          - { runner: ubuntu-24.04-arm, lane: platforms }
          - { runner: ubuntu-24.04-arm, lane: example }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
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
          key: ci-${{ runner.arch }}-${{ hashFiles('Cargo.lock') }}
          restore-keys: ci-${{ runner.arch }}-
      - run: |
          rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt
          rustup default 1.100
      - if: matrix.lane == 'platforms'
        run: |
          conda create --quiet --yes --prefix "$RUNNER_TEMP/mamba" --override-channels --channel conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/
      - if: matrix.lane == 'example'
        run: |
          conda create --quiet --yes --prefix "$RUNNER_TEMP/nextest" --override-channels --channel conda-forge cargo-nextest
          sudo ln -s "$RUNNER_TEMP/nextest/bin/cargo-nextest" /usr/local/bin/
          # The crate is built outside the folder that has an AppArmor profile.
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: ci/full "$LANE"
        env:
          LANE: ${{ matrix.lane }}
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: evidence-${{ runner.arch }}-${{ matrix.lane }}
          path: |
            .redis-conformance/evidence
            target/tmp/features
          include-hidden-files: true
          if-no-files-found: ignore
