# What the tiers tests/run, tests/slow and tests/soak share. They source it from the root of the repository, set
# `tier`, and define a function `step_NAME` for each step.

source tests/tools/install.sh

export INSTA_UPDATE=no
# A tier builds once. Incremental builds are slower then, and their caches take tens of gigabytes.
export CARGO_INCREMENTAL="${CARGO_INCREMENTAL:-0}"
# Backtraces would bury the failure messages.
export RUST_BACKTRACE=0

program="$target/debug/kailash"

# Prints the comment at the top of the script, and exits.
usage() {
  sed -n '2,/^set /s/^# \{0,1\}//p' "tests/$tier" >&2
  exit 2
}

[ "${1:-}" != --help ] || usage

# The result of a run is read from its reports, so no other run may touch them. Those of a failed run stay.
mkdir -p "$target/tiers"
reports=$(mktemp -d "$target/tiers/$tier.XXXXXX")
mkdir "$reports/bin"

# The tests start Python hundreds of times, and the shim of a version manager such as pyenv takes longer than that start.
if python=$(python3 -c 'import sys; print(sys.executable)' 2> /dev/null); then
  printf '#!/bin/sh\nexec "%s" "$@"\n' "$python" > "$reports/bin/python3"
  chmod +x "$reports/bin/python3"
fi
PATH="$reports/bin:$PATH"

has_part() { [[ " $parts " == *" $1 "* ]]; }

# Prints the optional features that the selection lacks.
lacking_features() {
  local part
  for part in $optional_features; do
    has_part "$part" || echo "$part"
  done
}

# Sets `selection` to cargo's options for the whole workspace, with the default features and these optional parts.
select_workspace() { # PARTS
  local part
  parts=$1
  selection=(--workspace --locked)
  for part in $parts; do
    [[ " $other_parts " == *" $part "* ]] || selection+=(--features "kailash/$part")
  done
  # These members would compile an engine whether or not its feature is on.
  has_part opcua || selection+=(--exclude kailash-nodes-opcua)
  has_part wasm || selection+=(--exclude kailash-nodes-wasm)
  if ! has_part benches; then
    selection+=(--exclude kailash-benches)
  elif has_part wasm; then
    selection+=(--features kailash-benches/wasm)
  fi
}

# Lets clippy compile our crates from here on.
lint_while_building() { compiler_wrapper=$PWD/tests/tools/compile; }

tier_cargo() { RUSTC_WORKSPACE_WRAPPER=${compiler_wrapper:-} cargo "$@"; }

# Builds the program, the tests and the examples that they run, once for all steps of a tier.
build_tests() { # CARGO-OPTION...
  [ ! -e "$reports/binaries.json" ] || return 0
  [ ! -e "$reports/build-started" ] || { echo "not run: the build has failed" >&2; return 1; }
  touch "$reports/build-started"
  use_tool cargo-nextest
  local examples=() file
  if [[ " $* " == *" --workspace "* ]]; then
    for file in examples/*.rs; do examples+=(--example "$(basename "$file" .rs)"); done
    for file in examples/*/main.rs; do examples+=(--example "$(basename "${file%/main.rs}")"); done
  fi
  tier_cargo build "$@" --tests "${examples[@]}" --timings
  # With this list nextest needs no cargo, which another step may have locked.
  tier_cargo nextest list "$@" --tests --list-type binaries-only --message-format json > "$reports/binaries.part"
  mv "$reports/binaries.part" "$reports/binaries.json"
}

nextest() { # COMMAND PROFILE OPTION...
  use_tool cargo-nextest
  cargo nextest "$1" --binaries-metadata "$reports/binaries.json" --profile "${@:2}"
}

# Runs the tests of a nextest profile, and records their times.
run_tests() { # PROFILE OPTION...
  local junit="target/nextest/$1/junit.xml" status=0
  rm -f "$junit"
  nextest run "$@" --no-fail-fast || status=$?
  sed -n 's/.*<testcase name="\([^"]*\)" classname="\([^"]*\)".* time="\([^"]*\)".*/\3 \2 \1/p' "$junit" >> "$reports/tests"
  return "$status"
}

# Sets `cpu_seconds` to the CPU time of all processes that this shell has waited for.
read_cpu_seconds() {
  local fields
  cpu_seconds=0
  read -ra fields 2> /dev/null < "/proc/$BASHPID/stat" || return 0
  cpu_seconds=$(((fields[15] + fields[16]) / $(getconf CLK_TCK)))
}

record_step() { # SECONDS CPU-SECONDS STEP RESULT
  printf '%6d s %6d s of CPU  %-12s %s\n' "$@" | tee -a "$reports/steps"
}

# Runs in a shell of its own, so that the CPU time of a background step that ends meanwhile does not count as this one's.
run_step() ( # STEP
  start=$SECONDS
  # In a condition, bash would ignore `set -e` within the step.
  set +e
  (set -e; "step_$1")
  [ $? = 0 ] && result=ok || result=FAILED
  set -e

  read_cpu_seconds
  record_step $((SECONDS - start)) "$cpu_seconds" "$1" "$result"
)

# Runs each step, whether or not an earlier one has failed.
run_steps() { # STEP...
  local step
  for step; do
    declare -F "step_$step" > /dev/null || { echo "tests/$tier has no step \`$step\`" >&2; usage; }
  done
  for step; do
    printf '\n=== %s\n' "$step"
    run_step "$step"
  done
}

background=() background_steps=()
# Runs steps at the lowest priority, in a process group of their own, and adds that to `background`.
in_background() { # STEP...
  set -m
  { renice -n 19 -p "$BASHPID" > /dev/null; run_steps "$@"; } > "$reports/background-$1.log" 2>&1 < /dev/null &
  set +m
  background+=("-$!") background_steps+=("$@")
  trap 'kill -- "${background[@]}"' EXIT
}

wait_for_background() {
  wait
  trap - EXIT
  cat "$reports"/background-*.log

  # A group that was killed, as for a lack of memory, has recorded no result for its remaining steps.
  local step
  for step in "${background_steps[@]}"; do
    grep -q " of CPU  $step " "$reports/steps" || record_step 0 0 "$step" "was cut off: FAILED"
  done
}

# Prints the slowest tests, the steps and the time of the tier. Fails if a step has failed.
summarize() {
  if [ -s "$reports/tests" ]; then
    printf '\n=== the ten slowest of %d tests\n' "$(wc -l < "$reports/tests")"
    LC_ALL=C sort -rn "$reports/tests" | LC_ALL=C awk 'NR <= 10 { printf "%6.1f s  %s %s\n", $1, $2, $3 }'
  fi
  printf '\n=== steps\n'
  cat "$reports/steps"
  local result=passed
  ! grep -q 'FAILED$' "$reports/steps" || result=FAILED
  printf '\ntests/%s %s in %d min %d s\n' "$tier" "$result" $((SECONDS / 60)) $((SECONDS % 60))
  [ "$result" = passed ] && rm -rf "$reports"
}
