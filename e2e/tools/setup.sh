# shellcheck shell=bash
# Shared functions of the scripts in e2e and e2e/kubernetes: messages, packages and caches.
# Source this file; do not run it.

set -euo pipefail
cd -P "$(dirname "${BASH_SOURCE[0]}")/../.."
. e2e/tools/target.sh
. e2e/tools/build.sh

say() { printf '\n== %s\n' "$*"; }
stop() {
  printf '\nstopped: %s\n' "$1" >&2
  shift
  for line in "$@"; do printf '  %s\n' "$line" >&2; done
  exit 1
}

# Reports a part of a check that cannot be done here. e2e/test names it in its last line.
skip() {
  echo "skipped: $1"
  [ -z "${DTKV_SKIPPED:-}" ] || echo "$1" >>"$DTKV_SKIPPED"
}

# Whether a program listens on this port of loopback.
is_used() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Runs a command as root, with sudo if necessary. Without a terminal, sudo must not ask for a password.
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; elif [ -t 0 ]; then sudo "$@"; else sudo -n "$@"; fi
}

# RUNLEVEL=1 keeps Debian from starting the services of these packages, which are not needed.
apt_install() {
  as_root apt-get update -q &&
    as_root env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -q -y --no-install-recommends "$@"
}

# Installs packages, and stops the script if that fails.
require_packages() {
  local advice="run as root: apt-get install $* (package names may differ on your system)"
  command -v apt-get >/dev/null || stop "missing packages: $*, and apt-get is not available" "$advice"
  if [ "$(id -u)" != 0 ] && ! command -v sudo >/dev/null; then
    stop "missing packages: $*, and installing them requires root" "$advice"
  fi
  say "installing $*"
  apt_install "$@" || stop "could not install: $*" "$advice"
}

# Arguments: the name of a toolchain, the version that is needed, and a command that prints its version. Distributions
# have older ones, so they are not installed here.
require_version() {
  local name=$1 wanted=$2 found
  found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
  printf '%s\n' "$wanted" "$found" | sort --version-sort --check=quiet ||
    stop "$name $wanted or newer is required, found ${found:-none}" "install it: see Tools in e2e/docs/tests.md"
}

require_python() {
  require_version Python 3.15 python3 --version
  python3 -c 'import ensurepip' 2>/dev/null || require_packages python3-venv
}

require_java() {
  require_version JDK 25 javac --version
  require_version Maven 3.10 mvn --batch-mode --version
}

# Directory of the programs that the scripts build or download. All clones share it.
tool_cache() { echo "${XDG_CACHE_HOME:-$HOME/.cache}/dtkv"; }

kubernetes_cache() { echo "$(tool_cache)/kubernetes"; }

# Directory of kubectl, Helm and the other programs that e2e/kubernetes/install.sh chose last.
kubernetes_bin() { echo "$(kubernetes_cache)/current/bin"; }

# Arguments: a directory, and packages as NAME=VERSION. Whether exactly these are installed there.
has_conda_packages() { [ "$(cat "$1/packages.stamp" 2>/dev/null)" = "${*:2}" ]; }

# Takes the same arguments, and installs the programs of the packages in DIRECTORY/bin. Fails without micromamba.
install_conda_packages() {
  local directory=$1
  shift
  has_conda_packages "$directory" "$@" && return
  command -v micromamba >/dev/null || return
  say "installing $* from conda-forge"
  rm -rf "$directory"
  if ! micromamba create --quiet --yes --root-prefix "$(tool_cache)/micromamba" --prefix "$directory" \
    --override-channels --channel conda-forge "$@"; then
    echo "could not install from conda-forge: $*"
    return 1
  fi
  echo "$*" >"$directory/packages.stamp"
}

# Prints the path of the llvm-profdata that fits the compiler.
llvm_profdata() {
  local tools llvm
  tools=$(rustc --print sysroot)/lib/rustlib/$(rustc --print host-tuple)
  if [ ! -x "$tools/bin/llvm-profdata" ]; then
    tools=$(tool_cache)/llvm-tools
    llvm=$(rustc -vV | sed -n 's/^LLVM version: //p')
    install_conda_packages "$tools" "llvm-tools=$llvm" >&2 ||
      stop "a tuned build needs llvm-profdata" "install it: rustup component add llvm-tools"
  fi
  echo "$tools/bin/llvm-profdata"
}

# Prints a line every minute, so that a long build without other output does not look stuck. Its last sleep outlives
# the command, so it must not hold the locks of `take_turn`.
with_progress() {
  local what=$1 began=$SECONDS beat
  shift
  (
    while sleep 60; do echo "   ... still $what, $((SECONDS - began)) s"; done
  ) 7>&- 8>&- &
  beat=$!
  trap 'kill "$beat" 2>/dev/null || true' EXIT
  local result=0
  "$@" || result=$?
  kill "$beat" 2>/dev/null || true
  wait "$beat" 2>/dev/null || true
  trap - EXIT
  return "$result"
}
