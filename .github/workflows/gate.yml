# The job of docs/changes/ci.md, for k8s/. It builds the program from this checkout. The key of that build leaves k8s/ out, so a change
# of the manifests reuses the program and its verdicts.
name: gate
on:
  pull_request:
  merge_group:
  push:
    branches: [main]
permissions:
  contents: read
env:
  VERDICTS: |
    ~/.cache/redis-conformance/verdicts
    ~/.cache/redis-conformance/images/blobs
    ~/.cache/redis-conformance/images/references
jobs:
  redis:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - id: program
        uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ~/redis-conformance-program
          key: redis-conformance-${{ hashFiles('Cargo.*', 'build.rs', 'src/**', 'features/**') }}
      - if: steps.program.outputs.cache-hit != 'true'
        run: |
          rustup toolchain install 1.100 --profile minimal
          cargo +1.100 install --locked --path . --root ~/redis-conformance-program
      - if: steps.program.outputs.cache-hit != 'true'
        uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ~/redis-conformance-program
          key: ${{ steps.program.outputs.cache-primary-key }}
      - name: Install kubectl, Helm, promtool and the other tools
        run: |
          ci/bootstrap --gate
          if grep -qsx 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns; then
            sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          fi
      - id: verdicts
        uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ env.VERDICTS }}
          key: verdicts-${{ steps.program.outputs.cache-primary-key }}
          restore-keys: verdicts-${{ steps.program.outputs.cache-primary-key }}-
      - if: ${{ !github.event.created && !github.event.forced }} # such a push has no base
        env:
          BASE: ${{ github.base_ref && format('origin/{0}', github.base_ref) || github.event.merge_group.base_sha || github.event.before }}
        run: |
          ~/redis-conformance-program/bin/redis-conformance gate --fail-fast --base "$BASE" --config ci/gate.yaml mcp agentsmith aikernel k8s \
            --report "markdown=$GITHUB_STEP_SUMMARY" --report github=/dev/stdout
      - id: learned
        if: ${{ !cancelled() && github.event_name == 'push' }}
        env:
          KEY: ${{ steps.verdicts.outputs.cache-primary-key }}
        run: |
          cd ~/.cache/redis-conformance/verdicts 2>/dev/null || exit 0
          echo "key=$KEY-$(echo ./* | sha256sum | cut -c 1-16)" >>"$GITHUB_OUTPUT"
      - if: ${{ !cancelled() && steps.learned.outputs.key && steps.learned.outputs.key != steps.verdicts.outputs.cache-matched-key }}
        uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: ${{ env.VERDICTS }}
          key: ${{ steps.learned.outputs.key }}
