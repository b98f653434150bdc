# shellcheck shell=bash
# The steps of e2e/test: their times, budgets and results. Source this file after setup.sh.

# Steps also run in the background, so their results go to files, with one line for each.
results=$(mktemp -d)
touch "$results"/{steps,failed,skipped}
export DTKV_SKIPPED=$results/skipped
# The exit status of a step that cannot be done on this machine.
export not_done=77
# If this is set, steps only print their commands.
dry_run=
background_processes=()
background_logs=()

# These two end the script before its first step, with and without success.
leave() {
  rm -r "$results"
  exit 0
}

refuse() {
  rm -r "$results"
  stop "$@"
}

# Arguments: a budget, a name, and a command. The budget is in seconds on two cores, after an edit in the node, or `-`.
# A step that takes longer does not fail, because machines differ.
step() {
  local budget=$1 what=$2 began=$SECONDS result=0 seconds remark=
  shift 2
  if [ -n "$dry_run" ]; then
    echo "$what: $*"
    return
  fi
  say "$what"
  "$@" || result=$?
  seconds=$((SECONDS - began))
  [ "$budget" = - ] || [ "$seconds" -le "$budget" ] || remark=" (over budget)"
  printf '%7d %7s  %s\n' "$seconds" "$budget" "$what$remark" >>"$results/steps"
  case $result in
    0) echo "$what: $seconds s$([ "$budget" = - ] || echo ", budget $budget s")" ;;
    "$not_done") skip "$what" ;;
    *) echo "$what" | tee -a "$results/failed" | sed 's/^/FAILED: /' ;;
  esac
}

# Runs a command or a function of checks.sh on CPU time that nothing else wants. Linux ranks sessions first, so it
# needs one of its own. All processes of that session end with the caller.
when_idle() {
  setsid --wait setpriv --pdeathsig TERM nice -n 19 bash -c '
    echo 19 2>/dev/null >/proc/self/autogroup
    trap "trap - TERM; kill 0" TERM
    . e2e/tools/setup.sh
    . e2e/tools/checks.sh
    "$@" &
    wait $!' - "$@"
}

# Starts a function with steps. Its output is kept for `show_background`.
start_in_background() {
  if [ -n "$dry_run" ]; then
    "$1"
    return
  fi
  "$1" </dev/null >"$results/$1.log" 2>&1 &
  background_processes+=($!)
  background_logs+=("$results/$1.log")
  trap 'kill "${background_processes[@]}" 2>/dev/null || true; rm -r "$results"; exit 130' INT TERM HUP
}

wait_for_background() {
  local process result=0
  for process in "${background_processes[@]}"; do
    wait "$process" || result=$?
  done
  background_processes=()
  trap - INT TERM HUP
  return "$result"
}

show_background() {
  [ "${#background_logs[@]}" = 0 ] || cat "${background_logs[@]}"
  background_logs=()
}

in_one_line() { paste -sd';' "$1" | sed 's/;/; /g'; }

stop_if_failed() {
  local failed
  failed=$(in_one_line "$results/failed")
  [ -n "$failed" ] || return 0
  rm -r "$results"
  stop "failed: $failed"
}

# Prints the table of steps and the verdict. The argument names what the run has left out on purpose.
finish() {
  local left_out=$1 skipped
  if [ -n "$dry_run" ]; then
    echo "No step has run. A real run would leave out: ${left_out:-nothing}."
    leave
  fi
  say "result"
  echo "seconds  budget  step"
  cat "$results/steps"
  echo "Budgets are for two cores, with dependencies and tools in the cache."
  stop_if_failed
  skipped=$(in_one_line "$results/skipped")
  rm -r "$results"
  echo "passed in $SECONDS s. Skipped: ${skipped:-nothing}. Left out: ${left_out:-nothing}."
}
