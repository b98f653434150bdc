#!/usr/bin/env bash
# Provides RocksDB for all clones, and prints the variables that make cargo link it:
#   eval "$(e2e/tools/rocksdb.sh)"            builds it once per version, from the sources that cargo fetched
#   eval "$(e2e/tools/rocksdb.sh --trial)"    takes it from conda-forge, unless it is built already or micromamba is missing
# The build compiles many files per translation unit, which takes 4 to 8 minutes on two cores; the crate compiles each
# file separately and takes 40. If the build is not possible here, it prints no variables and cargo builds RocksDB itself.
# The library from conda-forge is only for trials and tests: it computes checksums without CRC instructions, and
# programs that link it run only while it is in the cache.
. "$(dirname "$(realpath "$0")")/setup.sh"

case ${1:-} in
  "") trial= ;;
  --trial) trial=yes ;;
  *) stop "e2e/tools/rocksdb.sh has no option $1" "its only option is --trial" ;;
esac

# Small enough that each unit fits in memory, many enough to keep four cores busy.
units=16

note() { printf '%s\n' "$*" >&2; }
by_cargo() {
  note "$1: cargo builds RocksDB itself, which takes 40 minutes on two cores"
  exit 0
}

version=$(awk '$3 == "\"librocksdb-sys\"" { getline; gsub(/"/, "", $3); print $3 }' Cargo.lock)
find_sources() {
  compgen -G "${CARGO_HOME:-$HOME/.cargo}/registry/src/*/librocksdb-sys-$version" | head -1
}

# The same flags as in the crate's build script. On Arm, the node checks for CRC instructions when it starts; on x86-64,
# .cargo/config.toml requires them.
case $(uname -s)-$(uname -m) in
  Linux-x86_64) machine=(-march=x86-64-v2 -mpclmul) ;;
  Linux-aarch64) machine=(-march=armv8-a+crc+crypto) ;;
  *) by_cargo "$(uname -s) on $(uname -m)" ;;
esac
flags=(-O2 -std=c++20 -fPIC "${machine[@]}" -w -include cstdint -DNDEBUG -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION
  -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
  -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)

# Makes GCC collect garbage less often, which saves 10 % of the time. Kept separate from the flags above, because their
# checksum names the result.
gcc_memory=()
"${CXX:-g++}" --version 2>/dev/null | grep -q "Free Software" && gcc_memory=(--param ggc-min-expand=400 --param ggc-min-heapsize=1500000)

# `set -e` has no effect in a function that is called with `||`, so every step that can fail returns explicitly.
compile() {
  local sources=$1 scratch=$2 files file number=0
  mapfile -t files < <(sed '/^ *$/d; /^util\/build_version.cc$/d' "$sources/rocksdb_lib_sources.txt")
  [ "${#files[@]}" -gt 0 ] || return
  for file in "${files[@]}"; do
    printf '#include "%s"\n' "$file" >>"$scratch/$((number * units / ${#files[@]})).cc"
    number=$((number + 1))
  done
  cp "$sources/build_version.cc" "$scratch/version.cc"
  printf '%s\0' "$scratch"/*.cc |
    xargs -0 -P "$(nproc)" -I{} "${CXX:-g++}" "${flags[@]}" "${gcc_memory[@]}" -I "$sources/rocksdb/include" \
      -I "$sources/rocksdb" -I "$sources" -c {} -o {}.o >&2 || return
  ar crs "$scratch/librocksdb.a" "$scratch"/*.o
}

# The library gets its own path as its name, so programs find it, and through it the newer C++ runtime that it needs.
install_for_trials() {
  local home=$1
  [ ! -f "$home/librocksdb.so" ] || return 0
  install_conda_packages "$home/conda" "rocksdb=${version#*+}" patchelf || return
  cp -L "$home/conda/lib/librocksdb.so" "$home/patched" || return
  "$home/conda/bin/patchelf" --set-soname "$home/librocksdb.so" "$home/patched" || return
  "$home/conda/bin/patchelf" --set-rpath "$home/conda/lib" "$home/patched" || return
  mv "$home/patched" "$home/librocksdb.so"
}

# The linker searches the directory of RocksDB first. With the static C++ runtime there, programs also run on systems
# whose own runtime is older than the compiler.
add_static_runtime() {
  local runtime
  runtime=$("${CXX:-g++}" -print-file-name=libstdc++.a)
  if [ -f "$runtime" ]; then
    cp "$runtime" "$1"
  else
    note "the compiler has no libstdc++.a, so dtkv-node will need its libstdc++.so"
  fi
}

compiler=$("${CXX:-g++}" -dumpversion)
library=$(tool_cache)/rocksdb/$version-$(cksum <<<"$compiler ${flags[*]}" | cut -d' ' -f1)
for_trials=$(tool_cache)/rocksdb/$version-trial
if [ -n "$trial" ] && [ ! -f "$library/librocksdb.a" ] && install_for_trials "$for_trials" >&2; then
  note "RocksDB: from conda-forge, for trials and tests"
  printf 'export ROCKSDB_LIB_DIR=%q; unset ROCKSDB_STATIC\n' "$for_trials"
  exit 0
fi
if [ ! -f "$library/librocksdb.a" ]; then
  [ -n "$(find_sources)" ] || cargo fetch --locked >&2
  sources=$(find_sources)
  [ -n "$sources" ] || by_cargo "the sources of librocksdb-sys $version are not in cargo's registry directory"
  mkdir -p "$library"
  scratch=$(mktemp -d "$library/build.XXXXXX")
  trap 'rm -rf "$scratch"' EXIT
  note "building RocksDB ${version#*+}: 4 to 8 minutes on two cores, once"
  compile "$sources" "$scratch" || by_cargo "the faster build of RocksDB failed"
  add_static_runtime "$library"
  # A concurrent run may have finished first; both libraries are the same.
  mv -f "$scratch/librocksdb.a" "$library/librocksdb.a"
fi
printf 'export ROCKSDB_LIB_DIR=%q ROCKSDB_STATIC=1\n' "$library"
