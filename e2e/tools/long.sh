# shellcheck shell=bash disable=SC2034 # e2e/test uses the variables
# The parts of `e2e/test --long`. Each is sized for an hour at most on two cores, by the times in e2e/docs/tests.md.
# e2e/test sources this file.

needs_of_all="rust console simulation tests clusters libraries kubernetes"
long_options=(--long --seeds 10)

# Columns: the name, the words for `needs` in e2e/test, and what runs. The part NAME is the function part_NAME.
long_parts=(
  "all|$needs_of_all|the same as e2e/test --all"
  "unit|tests|the tests without a cluster, with their planted mistakes and ten times the seeds"
  "slow|tests clusters libraries kubernetes cert-manager oidc|the tests in modules named long"
  "crates||each crate without the features of the others, and rustdoc of all crates"
  "seeds||100 plain seeds of the simulation, and 125 with splits or a history"
  "mixed-seeds||200 seeds with three to five additions each"
  "tuned-seeds-1||450 plain seeds, on the tuned build of the simulation"
  "tuned-seeds-2||450 further ones"
  "planted||the planted mistakes that only the simulation finds"
  "tuned-node|tests clusters libraries|the tests on clusters, with a node that is optimized by a profile"
  "packages|tests clusters libraries kubernetes|the files of a release with that node, each installed and tried"
  "cargo-install|tests clusters libraries kubernetes|cargo install, from the crates of a release and from a git URL"
  "upgrades||rolling upgrades from earlier releases, and programs for earlier libraries"
)

part_all() { test_and_check; }

part_unit() {
  step - "tests without a cluster, with planted mistakes and more seeds" run_tests --without-clusters "${long_options[@]}"
}

part_slow() {
  step - "tests of many minutes" run_tests --all --programs "$CARGO_TARGET_DIR/tested" "${long_options[@]}" -- ::long::
}

part_crates() {
  step - "each crate without the others" check_crates_alone
  step - "rustdoc of all crates" check_pages --workspace
}

light_seeds() { bash e2e/simulate --load light --seeds "$@"; }

part_seeds() {
  step - "100 seeds of the simulation, optimized" light_seeds 0..100
  step - "50 seeds with splits" light_seeds 0..50 --with splits
  step - "50 seeds with a history" light_seeds 0..50 --with history
  step - "25 seeds with both" light_seeds 50..75 --with history,splits
}

part_mixed_seeds() { step - "200 seeds with mixed additions" light_seeds 0..200 --mix; }

part_tuned_seeds_1() { step - "seeds 100 to 549, on the tuned build" light_seeds 100..550 --tuned; }

part_tuned_seeds_2() { step - "seeds 550 to 999, on the tuned build" light_seeds 550..1000 --tuned; }

part_planted() { step - "planted mistakes in the simulation" bash e2e/simulate --planted; }

has_tuned_node=

# Fills the directory `tested-tuned` like `tested`, but with a node that is optimized by a profile. Two parts share it.
tune_node() {
  [ -z "$has_tuned_node" ] || return 0
  collect_programs "$CARGO_TARGET_DIR/tested-tuned" &&
    bash e2e/measure/tune-node "$CARGO_TARGET_DIR/tested-tuned" &&
    has_tuned_node=yes
}

test_tuned_node() {
  tune_node && run_tests --all --programs "$CARGO_TARGET_DIR/tested-tuned" -- "dtkv-e2e cluster::"
}

try_tuned_release() { tune_node && bash e2e/packages --programs "$CARGO_TARGET_DIR/tested-tuned"; }

part_tuned_node() { step - "the tuned node" test_tuned_node; }

part_packages() { step - "the files of a release" try_tuned_release; }

part_cargo_install() { step - "cargo install" bash e2e/packages --install --programs "$CARGO_TARGET_DIR/tested" crates; }

part_upgrades() {
  # Earlier parts have skipped these tests, because they had no earlier release.
  sed -i '/::upgrade::/d' "$DTKV_SKIPPED"
  step - "upgrades from earlier releases" bash e2e/upgrades
}

part_names() { printf '%s\n' "${long_parts[@]%%|*}"; }

list_parts() { printf '%s\n' "${long_parts[@]}" | awk -F'|' '{ printf "%-14s %s\n", $1, $3 }'; }

check_part() {
  local lines
  [[ " ${long_parts[*]%%|*} " != *" $1 "* ]] || return 0
  mapfile -t lines < <(list_parts)
  refuse "--long has no part '$1'. To use that word as a filter, put it first: e2e/test $1 --long. The parts:" "${lines[@]}"
}

needs_of_parts() {
  local part
  for part in "$@"; do
    printf '%s\n' "${long_parts[@]}" | awk -F'|' -v part="$part" '$1 == part { printf "%s ", $2 }'
  done
}

# Names the parts that are not among the arguments, if there are any.
other_parts() {
  local others=() part
  for part in $(part_names); do
    [[ " $* " == *" $part "* ]] || others+=("$part")
  done
  [ "${#others[@]}" = 0 ] || echo "the other parts (e2e/test --long ${others[*]})"
}

run_parts() {
  local part
  for part in "$@"; do
    say "part: $part"
    "part_${part//-/_}"
  done
}
