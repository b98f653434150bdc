#!/usr/bin/env bash
# Builds a faster program for the seeds of long runs, and prints its path. `e2e/simulate --tuned` calls this.
# It is optimized across crates with a profile of some seeds, and has no atomic instructions, because a seed runs on one
# thread. The profile is recorded once for each Cargo.lock and compiler; later changes of the code only make it less useful.
. "$(dirname "$0")/../tools/setup.sh"

choose_target
home=$CARGO_TARGET_DIR/tuned
# With an explicit target, build scripts and macros do not get the flags.
target=$(rustc --print host-tuple)
program=$home/$target/simulation/dtkv-simulate
profile=$home/$(rustc -vV | cat - Cargo.lock | cksum | cut -d' ' -f1).profdata

build() {
  CARGO_PROFILE_SIMULATION_LTO=thin with_progress "building" cargo build --profile simulation --locked \
    --package dtkv-simulation --config "target.$target.rustflags = ['-Cpasses=lower-atomic', '$1']" \
    --config profile.simulation.package.dtkv-simulation.incremental=false \
    --target "$target" --target-dir "$home" --bin dtkv-simulate
}

record_profile() {
  local profdata
  profdata=$(llvm_profdata)
  say "recording a profile of the simulation"
  rm -rf "$home/counts"
  build "-Cprofile-generate=$home/counts"
  { echo "0 --load busy" && seq -f "%g --load light" 1 8; } |
    xargs -L 1 -P "$(nproc)" "$program" --worker --seed 2>"$home/reports" ||
    stop "a seed did not come to an end" "see $home/reports, or run without --tuned"
  "$profdata" merge --output "$profile.new" "$home/counts"
  mv "$profile.new" "$profile"
}

[ -f "$profile" ] || record_profile >&2
say "building the tuned simulation" >&2
build "-Cprofile-use=$profile" >&2
echo "$program"
