# shellcheck shell=bash
# Shared functions of the scripts in e2e and e2e/kubernetes: messages, packages, caches, build settings.
# Source this file; do not run it.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

say() { printf '\n== %s\n' "$*"; }
stop() {
  printf '\nstopped: %s\n' "$1" >&2
  shift
  for line in "$@"; do printf '  %s\n' "$line" >&2; done
  exit 1
}

# Whether a program listens on this port of loopback.
is_used() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Runs a command as root, with sudo if necessary. Without a terminal, sudo must not ask for a password.
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; elif [ -t 0 ]; then sudo "$@"; else sudo -n "$@"; fi
}

# RocksDB needs a C++ compiler, make, pkg-config, and libclang to generate its bindings.
missing_packages() {
  command -v g++ >/dev/null || echo g++
  command -v make >/dev/null || echo make
  command -v pkg-config >/dev/null || echo pkg-config
  has_libclang || echo libclang-dev
}

has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] && return 0
  local found headers
  found=$(find /usr/lib /usr/local/lib /usr/lib64 -name 'libclang*.so*' -not -name 'libclang-cpp*' -print -quit 2>/dev/null)
  # libclang also needs the compiler's built-in headers, which come in a separate package.
  headers=$(find /usr/lib /usr/local/lib /usr/lib64 -path '*clang*/include/stdbool.h' -print -quit 2>/dev/null)
  [ -n "$found" ] && [ -n "$headers" ]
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

install_packages() {
  local packages
  packages=$(missing_packages | xargs)
  if [ -z "$packages" ]; then
    echo "compiler packages: installed"
    return
  fi
  # shellcheck disable=SC2086 # one word for each package
  require_packages $packages
}

check_rust() {
  [ -f "$HOME/.cargo/env" ] && . "$HOME/.cargo/env"
  command -v cargo >/dev/null || stop "no Rust toolchain (cargo) found" \
    "install rustup from https://rustup.rs and run this again; rustup installs the version in rust-toolchain.toml"
  local wanted found
  wanted=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
  found=$(cargo --version 2>&1) || stop "cargo failed to run: $found" \
    "install the version in rust-toolchain.toml: rustup toolchain install"
  echo "$found"
  local version=${found#cargo }
  version=${version%% *}
  if [ "$(printf '%s\n%s\n' "$wanted" "$version" | sort -V | head -1)" != "$wanted" ]; then
    stop "Rust $wanted or newer is required, found $version" "with rustup: rustup toolchain install"
  fi
}

# All clones and scripts share one target directory outside the clone, so dependencies are built only once.
choose_target() {
  if [ -z "${CARGO_TARGET_DIR:-}" ]; then
    local cache=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/dtkv/target
    if mkdir -p "$cache" 2>/dev/null && [ -w "$cache" ]; then
      export CARGO_TARGET_DIR=$cache
    else
      export CARGO_TARGET_DIR=$PWD/target
    fi
  fi
}

check_room() {
  echo "build directory: $CARGO_TARGET_DIR"
  local free_mib
  mkdir -p "$CARGO_TARGET_DIR"
  free_mib=$(df -Pm "$CARGO_TARGET_DIR" | awk 'NR == 2 { print $4 }')
  [ "$free_mib" -ge 8192 ] || stop "the build needs 8192 MiB of disk space, but $CARGO_TARGET_DIR has only $free_mib" \
    "free some space, or choose another directory: export CARGO_TARGET_DIR=..."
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

# Prints a line every minute, so that a long build without other output does not look stuck.
with_progress() {
  local what=$1 began=$SECONDS beat
  shift
  (
    while sleep 60; do echo "   ... still $what, $((SECONDS - began)) s"; done
  ) &
  beat=$!
  trap 'kill "$beat" 2>/dev/null || true' EXIT
  local result=0
  "$@" || result=$?
  kill "$beat" 2>/dev/null || true
  wait "$beat" 2>/dev/null || true
  trap - EXIT
  return "$result"
}

# Makes cargo link a RocksDB library that is built once for all clones, in a tenth of the time that cargo takes.
use_built_rocksdb() {
  if [ -n "${ROCKSDB_LIB_DIR:-}" ]; then
    echo "RocksDB: using $ROCKSDB_LIB_DIR (ROCKSDB_LIB_DIR)"
    return
  fi
  local variables
  variables=$(mktemp)
  with_progress "building RocksDB" print_to "$variables" bash e2e/tools/rocksdb.sh || stop "RocksDB could not be built"
  # shellcheck source=/dev/null
  . "$variables"
  rm -f "$variables"
}
print_to() { "${@:2}" >"$1"; }

prepare() {
  say "checking build requirements"
  install_packages
  check_rust
  choose_target
  check_room
  use_built_rocksdb
}
