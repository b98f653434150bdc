# shellcheck shell=bash
# What a build needs, and the builds that several scripts share. setup.sh sources this file.

# RocksDB needs a C++ compiler, make, pkg-config, and libclang to generate its bindings. AWS-LC needs only the C
# compiler that comes with g++.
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

# Makes cargo link a RocksDB that all clones share. Arguments are those of rocksdb.sh.
use_rocksdb() {
  # The library for trials must not get into optimized programs, so it is chosen anew.
  if [[ -n ${ROCKSDB_LIB_DIR:-} && $ROCKSDB_LIB_DIR != *-trial ]]; then
    echo "RocksDB: using $ROCKSDB_LIB_DIR (ROCKSDB_LIB_DIR)"
    return
  fi
  unset ROCKSDB_LIB_DIR
  local variables
  variables=$(mktemp)
  with_progress "building RocksDB" print_to "$variables" bash e2e/tools/rocksdb.sh "$@" ||
    stop "RocksDB could not be built"
  # shellcheck source=/dev/null
  . "$variables"
  rm -f "$variables"
}
print_to() { "${@:2}" >"$1"; }

# Suffices for crates that do not link RocksDB.
prepare_cargo() {
  say "checking build requirements"
  install_packages
  check_rust
  choose_target
  take_turn
  mark_changed_files
}

# Comes before every build. Arguments: the GiB that builds and tools take in the end, and --trial if nothing is optimized.
prepare() {
  prepare_cargo
  ! is_outermost || check_room "$1"
  use_rocksdb "${@:2}"
}

# The programs in the images. Cargo enables features for all selected packages together, so always select these three:
# then their dependencies are built once, and without the features of the simulation.
shipped=(dtkv-node dtkv dtkv-operator)

# Arguments go to cargo, like `--bin dtkv`.
build_optimized() { cargo build --release --locked "${shipped[@]/#/--package=}" "$@"; }

# The same for the build with assertions, which selects the whole workspace.
build_quickly() { cargo build --workspace --locked "$@"; }

# Fills a directory with optimized programs, and all others from the build with assertions. Further arguments name the
# optimized ones; the default is all that are shipped.
collect_programs() {
  local directory=$1 program
  shift
  [ $# -gt 0 ] || set -- "${shipped[@]}"
  rm -rf "$directory"
  mkdir -p "$directory"
  find "$CARGO_TARGET_DIR/debug" -maxdepth 1 -type f -executable -exec cp -t "$directory" {} + || return
  for program in "$@"; do
    cp "$CARGO_TARGET_DIR/release/$program" "$directory" || return
  done
}
