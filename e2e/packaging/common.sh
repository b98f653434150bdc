# shellcheck shell=bash disable=SC2034 # the scripts that source this file use its variables
# What e2e/release, e2e/packages and their parts share. Source this file instead of setup.sh.
. "$(dirname "${BASH_SOURCE[0]}")/../tools/setup.sh"

checkout=$PWD
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -1)
architecture=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
# The archive, the directory in it, and its bill of materials have this name.
archive=dtkv-$version-linux-$architecture
package=dtkv_${version}_$architecture.deb
manual=dtkv-$version-manual
in_archive=(dtkv-node dtkv kubectl-dtkv)

# Arguments: a directory, and a path that may be relative to it.
path_from() { (cd "$1" && realpath -m -- "$2"); }

# Sets `scratch` to a new directory. When the script ends, its jobs are stopped, and that directory and the arguments
# are removed. Call `with_progress` in a subshell afterwards, because it replaces the trap.
use_scratch() {
  scratch=$(mktemp -d "${TMPDIR:-/tmp}/dtkv-XXXXXX")
  temporary=("$scratch" "$@")
  trap clean_up EXIT
}

clean_up() {
  stop_jobs
  rm -rf --one-file-system "${temporary[@]}"
}

stop_jobs() {
  local job
  for job in $(jobs -pr); do
    kill "$job" 2>/dev/null || true
    wait "$job" || true
  done
}

# Installs the packages whose programs are missing. Arguments are pairs like PACKAGE:PROGRAM.
require_programs() {
  local pair missing=()
  for pair in "$@"; do
    PATH=$PATH:/usr/sbin:/sbin command -v "${pair#*:}" >/dev/null || missing+=("${pair%%:*}")
  done
  [ "${#missing[@]}" = 0 ] || require_packages "${missing[@]}"
}

# Makes a virtual environment of Python in a directory.
make_venv() {
  require_python
  python3 -m venv "$1"
  export PIP_QUIET=1 PIP_DISABLE_PIP_VERSION_CHECK=1
}

# The downloads of e2e/tools/languages.sh.
maven_cache() { echo "$(tool_cache)/languages/maven"; }

# Takes the local repository. The builds are too short for the JVM's optimizing compiler to pay off.
use_maven() {
  require_java
  export MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$1"
}

# Copies these paths to `scratch`, without what `make` may have left in them.
copy_sources() { tar -c --exclude={target,dist,.venv,__pycache__} "$@" | tar -x --no-same-owner -C "$scratch"; }

# Arguments: a directory, and a folder in it. Prints the folder as a compressed archive that depends only on its contents.
pack() {
  tar -c -C "$1" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u+w,go=rX "$2" |
    gzip --no-name
}
