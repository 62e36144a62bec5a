# What ci/run and ci/full share: the build, and the choice of tests. Both source it in the root of the checkout.

# The usual limit of a login, with which everything must work.
ulimit -Sn 1024

PATH=$PATH:${CARGO_HOME:-${HOME:-/root}/.cargo}/bin:/usr/sbin:/sbin
tests=(cargo test --workspace --features "docker,kind,k3d")
# The tests that only ci/full runs, besides the ignored ones.
on_other_targets=(--skip={docker,kind,k3d}::{mcp,agentsmith,aikernel}:: --skip=on_kind::)

# For ci/test-runner: a missing tool fails.
export REQUIRE_TOOLS=1
# Most tests wait for half of their time.
export LIBTEST_THREADS=$((2 * $(nproc)))
# A run compiles our crates once, so the cache of incremental builds would only cost time, memory and disk space.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# The lints come with the build: clippy's compiler makes programs too, so that our own code is read once and dependencies are built once.
export RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__

# CARGO_TARGET_DIR goes first, and one run at a time uses the cache.
cache=${REDIS_CONFORMANCE_CACHE:-}
if [[ -n $cache && -z ${CARGO_TARGET_DIR:-} ]] && mkdir -p "$cache" && exec 9>"$cache/lock" && flock -n 9; then
  export CARGO_TARGET_DIR=$cache/target
  # Cargo compares times, which say nothing between two checkouts. So our own packages are built anew, and dependencies are kept.
  rm -rf "$CARGO_TARGET_DIR"/{.,check}/*/build/redis-conformance*
fi

log=$(mktemp)
trap 'rm -f "$log"' EXIT

step() {
  printf '\n== %s (after %d:%02d)\n' "$*" $((SECONDS / 60)) $((SECONDS % 60))
  "$@"
}

# Runs ShellCheck on every script of ci/. SC2317 takes a function for unreachable if only `step` or a trap calls it.
lint_scripts() { grep -rlZE '^#!.*\b(ba)?sh\b' ci | xargs -0 shellcheck --external-sources --exclude=SC2317; }

# Prints why the tests on kind cannot run here, or nothing.
without_kind() {
  command -v kind >/dev/null || { echo "kind is not installed; run: ci/bootstrap --all"; return; }
  docker info >/dev/null 2>&1 || echo "Docker does not answer; run: sudo systemctl start docker"
}

# Turns `kind` from yes, no or maybe into yes or no.
decide_kind() {
  local why
  [[ $kind != no ]] || return 0
  why=$(without_kind)
  if [[ -z $why ]]; then kind=yes
  elif [[ $kind == yes ]]; then echo "the tests on kind cannot run: $why" >&2; exit 3
  else kind=no; printf '\n== the tests on kind are left out: %s\n' "$why"
  fi
}

# Runs a command that tests, and leaves its output in `log`.
logged() {
  step "$@" 2>&1 | tee "$log" && return
  printf '\n== the failures again\n'
  grep -a -A12 -E '^---- .* ----$' "$log" || true
  return 101
}

# The rows of a table, without its comments.
rows() { grep -v '^#' "$1"; }

# Cargo's option for a test program: `lib` for the unit tests of all crates, or a name in tests/.
option_for() { if [[ $1 == lib ]]; then echo --lib; else echo "--test=$1"; fi; }

# listed PROGRAM ARGUMENT… prints the tests that these arguments select.
listed() { "${tests[@]}" --quiet "$(option_for "$1")" -- --list "${@:2}" </dev/null | sed -n "s/^\(.*\): test\$/$1 \1/p"; }

# Fails if one of the filters among the arguments matches no test of the program, as after a test was renamed.
declare -A names
require_matches() {
  local program=$1 filter
  [[ -n ${names[$program]:-} ]] || names[$program]=$(listed "$program" | sed 's/^[^ ]* /^/; s/$/$/')
  for filter in "${@:2}"; do
    filter=${filter#--skip=}
    [[ $filter == --* || ${names[$program]} == *"$filter"* ]] || { echo "the filter $filter matches no test of $program" >&2; return 101; }
  done
}

run_tests() { require_matches "$@" && logged "${tests[@]}" "$(option_for "$1")" -- "${@:2}"; }

# Fails unless each filter in the two tables matches, and ci/run or a lane has each test.
check_tables() {
  local lane program words arguments selected all='' covered='' left
  while IFS=$'\t' read -r _ program words; do
    read -ra arguments <<<"$words"
    require_matches "$program" "${arguments[@]}"
  done < <(rows tests/tools.tsv)
  while IFS=$'\t' read -r lane program words; do
    read -ra arguments <<<"$words"
    require_matches "$program" "${arguments[@]}"
    selected=$(listed "$program" "${arguments[@]}")
    [[ -n $selected ]] || { echo "ci/lanes.tsv: a row of $lane selects no test of $program" >&2; return 101; }
    printf '%-14s %4d of %s\n' "$lane" "$(wc -l <<<"$selected")" "$program"
    covered+=$selected$'\n'
  done < <(rows ci/lanes.tsv)
  for program in lib tests/*.rs tests/*/main.rs crates/*/tests/*/main.rs; do
    program=$(basename "${program%/main.rs}" .rs)
    all+=$(listed "$program")$'\n'
    covered+=$(comm -23 <(listed "$program" "${on_other_targets[@]}" | sort) <(listed "$program" --ignored | sort))$'\n'
  done
  left=$(comm -23 <(sort -u <<<"$all") <(sort -u <<<"$covered"))
  [[ -z $left ]] || { printf 'no lane runs these tests; add them to ci/lanes.tsv:\n%s\n' "$left" >&2; return 101; }
}
