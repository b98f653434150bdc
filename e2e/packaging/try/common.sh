# shellcheck shell=bash disable=SC2034 # the scripts that source this file use its variables
# What the parts of e2e/packages share. The first argument of each is the directory of a release.
# shellcheck source=e2e/packaging/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../common.sh"

release=$1
# The user's own settings are for another cluster.
unset DTKV_{ENDPOINTS,ADDRESS_MAP,CREDENTIALS,KEYSPACE,GROUP,OUTPUT}
export DTKV_CONFIG=/dev/null

# Ends a part that cannot be done here.
leave_out() {
  skip "$1"
  exit 0
}

# Puts the programs of the archive first in PATH.
unpack_programs() {
  tar -xzf "$release/$archive.tar.gz" -C "$scratch"
  PATH=$scratch/$archive/bin:$PATH
}

# Arguments: what to wait for, and a command that succeeds then. A failure shows the logs in `scratch`.
wait_for() {
  local what=$1 deadline=$((SECONDS + 120)) output
  shift
  until output=$("$@" 2>&1); do
    [ "$SECONDS" -lt "$deadline" ] || stop "waited 120 s for $what" "$output" "$(tail -v -n 10 "$scratch"/*.log)"
    sleep 0.3
  done
}

# Arguments: the expected output, and a command.
expect() {
  local found
  found=$("${@:2}") || stop "failed: ${*:2}"
  [ "$found" = "$1" ] || stop "${*:2} printed '$found' instead of '$1'"
}

free_port() {
  local port=19331
  while is_used "$port" || is_used $((port + 1)) || is_used $((port + 2)); do port=$((port + 10)); done
  echo "$port"
}

# Starts the dtkv-node in PATH, and sets the variables of a keyspace's ConfigMap, which all clients read.
start_node() {
  local port
  port=$(free_port)
  dtkv-node dev --nodes 1 --groups 0 --keyspace shop.config --port "$port" --data "$(mktemp -d "$scratch/data-XXX")" \
    >"$scratch/node.log" 2>&1 &
  export DTKV_ENDPOINTS=127.0.0.1:$((port + 1)) DTKV_KEYSPACE=shop.config
  wait_for "the node" dtkv --timeout 1s ls
}

try_programs() {
  dtkv put packed "$version"
  expect "$version" dtkv get packed
  dtkv backup create "$(mktemp -d "$scratch/backups-XXX")"
}

# Takes the command of the example `counter` in some language, which must then count to ten.
try_counter() {
  "$@" counter 50 >"$scratch/counter.log" 2>&1 &
  wait_for "the counter" has_counted
  echo "it has counted to $(dtkv get counter)"
}
has_counted() { [ "$(dtkv get counter)" -ge 10 ]; }
