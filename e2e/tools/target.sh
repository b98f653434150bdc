# shellcheck shell=bash
# The target directory that all clones share, so that dependencies are built only once. setup.sh sources this file.

choose_target() {
  if [ -z "${CARGO_TARGET_DIR:-}" ]; then
    CARGO_TARGET_DIR=$(tool_cache)/target
  fi
  CARGO_TARGET_DIR=$(realpath -m -- "$CARGO_TARGET_DIR")
  export CARGO_TARGET_DIR
  mkdir -p "$(tool_cache)" "$CARGO_TARGET_DIR" ||
    stop "cannot create $(tool_cache) or $CARGO_TARGET_DIR" "choose another place: export XDG_CACHE_HOME=..."
}

# Waits until no other script uses the tools or the target directory, and keeps others waiting until this script ends
# or calls `end_turn`. Scripts that it calls share its turn.
take_turn() {
  [ -z "${DTKV_TURN_OF:-}" ] || return 0
  exec 7>>"$(tool_cache)/tools.lock" 8>>"$CARGO_TARGET_DIR/target.lock"
  local lock
  for lock in 7 8; do
    flock --nonblock "$lock" && continue
    echo "waiting for another run to end: $(<"$(tool_cache)/tools.lock")"
    flock "$lock"
  done
  echo "process $$, $0 in $PWD" >"$(tool_cache)/tools.lock"
  export DTKV_TURN_OF=$$
}

# Whether this script has taken the turn, and not one that has called it.
is_outermost() { [ "${DTKV_TURN_OF:-}" = $$ ]; }

end_turn() {
  is_outermost || return 0
  flock --unlock 7
  flock --unlock 8
  exec 7>&- 8>&-
  unset DTKV_TURN_OF
}

# Cargo compares the times of files, not their contents or clones. So it would take what another clone has built as
# up to date. This gives the present time to every file whose path or contents differ from those of the last run.
mark_changed_files() {
  local known=$CARGO_TARGET_DIR/sources.sha256 clone
  clone=$(pwd -P)
  touch "$known"
  find "$clone" \( -name .git -o -name node_modules -o -path "$clone/target" -o -samefile "$CARGO_TARGET_DIR" \
    -o -samefile "$(tool_cache)" \) -prune -o -type f -print0 | xargs -0 sha256sum --zero |
    LC_ALL=C sort -z >"$known.new" || stop "cannot read all files in $clone" "see the messages above"
  grep -qzF "  $clone/Cargo.toml" "$known.new" || stop "found no sources in $clone" "keep the cache outside the clone"
  # A line has 64 digits and two spaces before the path.
  LC_ALL=C comm -z -13 "$known" "$known.new" | cut -z -c 67- | xargs -0 --no-run-if-empty touch --no-create ||
    stop "cannot set the times of the files in $clone" "work in a clone that belongs to you"
  mv "$known.new" "$known"
}

# Builds contain the path of their clone, so a clone in a new place builds every crate again. This copies the clone to
# a fixed place in the cache, where unchanged files keep their times, and goes there. Take the turn first.
enter_cached_copy() {
  local copy
  copy=$(tool_cache)/checkout
  [[ $(realpath -m -- "$copy") != "$(pwd -P)"/* ]] || stop "the cache is inside the clone, so the clone cannot be copied" \
    "choose another place: export XDG_CACHE_HOME=..."
  command -v rsync >/dev/null || require_packages rsync
  rsync --recursive --links --perms --checksum --delete --exclude=/target ./ "$copy" ||
    stop "cannot copy $PWD to $copy" "see the messages above"
  echo "running in $copy, a copy of $PWD"
  cd "$copy" || return
}

# The argument is the GiB that builds and tools take in the end. What earlier runs have left counts towards that.
check_room() {
  echo "build directory: $CARGO_TARGET_DIR"
  local used free needed
  used=$(du -smc "$(tool_cache)" "$CARGO_TARGET_DIR" 2>/dev/null | awk 'END { print $1 }') || true
  free=$(df -Pm "$CARGO_TARGET_DIR" | awk 'NR == 2 { print $4 }')
  # Half is needed even then, for crates that are built again and for the data of tests.
  needed=$(($1 * 1024 - used))
  [ "$needed" -ge $(($1 * 512)) ] || needed=$(($1 * 512))
  [ "$free" -ge "$needed" ] || stop "this run needs $needed MiB of disk space, but $CARGO_TARGET_DIR has only $free" \
    "free some space, or choose another place: export XDG_CACHE_HOME=..."
}
