# A tag such as v0.2.0 makes a release: programs for x86-64 and arm64 Linux, their checksums, notes from CHANGELOG.md, and an
# image, which `--target docker` runs as well.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}
env:
  TAG: ${{ github.ref_name }}
jobs:
  build:
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    # The runner's own glibc is too new for Debian 12 and Ubuntu 22.04.
    container: rust:1.100-bookworm
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: ci/notes "$TAG"
      # The job `image` gives the program a Redis.
      - run: ci/package . --no-tour
      - name: Check that the program runs with glibc 2.35
        shell: bash
        run: |
          { objdump -T target/dist/redis-conformance | grep -o 'GLIBC_[0-9.]*'; echo GLIBC_2.35; } | sort -V | tail -n 1 | grep -x GLIBC_2.35
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: ${{ matrix.arch }}
          path: redis-conformance-*.tar.gz
          if-no-files-found: error

  image:
    needs: build
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: ${{ matrix.arch }}
          path: archives
      - env:
          ARCH: ${{ matrix.arch }}
          GITHUB_TOKEN: ${{ github.token }}
        run: |
          mkdir program
          tar -xzf archives/*.tar.gz -C program --strip-components=1
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${TAG#v}-$ARCH
          docker build --build-context program=program --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" --tag "$image" .
          docker run --rm --privileged "$image" doctor
          # No stand-in can pass this.
          docker run --rm --privileged "$image" images pull redis:7-alpine
          docker tag "$image" "redis-conformance-node:$(program/redis-conformance --version | cut -d' ' -f2)"
          program/redis-conformance verify k8s/mcp --event pod-deleted --target docker
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN"
          docker push "$image"

  publish:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: archives
          merge-multiple: true
      - env:
          GITHUB_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN"
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          docker buildx imagetools create --tag "$image:${TAG#v}" --tag "$image:latest" "$image:${TAG#v}-amd64" "$image:${TAG#v}-arm64"
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          ci/notes "$TAG" >notes.md
          cd archives
          sha256sum -- *.tar.gz >SHA256SUMS
          gh release create "$TAG" --repo "$GITHUB_REPOSITORY" --verify-tag --title "$TAG" --notes-file ../notes.md -- SHA256SUMS *.tar.gz

  crate:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # `cargo binstall` finds the release by `repository`.
      - env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
        run: |
          rustup toolchain install 1.100 --profile minimal
          sed -i "s|^description = .*|&\nrepository = \"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY\"|" Cargo.toml crates/*/Cargo.toml
          # The job `build` has installed the packages.
          cargo +1.100 publish --locked --allow-dirty --no-verify
