#!/usr/bin/env bash
# Installs Kubernetes, etcd, CoreDNS and Helm for the end-to-end tests, and the container runtime with apt-get.
# With micromamba in PATH, it takes all but etcd from conda-forge. Otherwise, or if that fails, it builds the newer
# versions that the go.mod files in this directory pin, which takes 30 minutes of processor time.
#   e2e/kubernetes/install.sh              installs missing parts
#   e2e/kubernetes/install.sh --check      only lists missing parts; exits with 1 if there are any
#   DTKV_BUILD_KUBERNETES=1                builds the programs even if conda-forge is available
. "$(dirname "$0")/../tools/setup.sh"
. e2e/tools/go.sh

# etcd is always built. Those of conda-forge and Debian 12 (3.4) cannot report the progress of watches, so the caches of
# the API server fall behind, and its requests to them time out.
packaged_version=1.34.3
packages=("kubernetes-server=$packaged_version" "kubernetes-client=$packaged_version" coredns=1.8.4 kubernetes-helm=4.1.3)
built_version=$(sed -n 's/^\tk8s.io\/kubernetes v\([^ ]*\).*/\1/p' e2e/kubernetes/control-plane/go.mod)

# Each source and version has its own directory, named after the version. The link `current` leads the tests to one.
cache=$(kubernetes_cache)
packaged=$cache/conda-forge/$packaged_version
bin=$cache/$built_version/bin
build_mib=9000

has_cni() { [ -x /usr/lib/cni/bridge ] || [ -x /opt/cni/bin/bridge ]; }

# The list contains PACKAGE:PROGRAM pairs.
missing_system_packages() {
  local pair
  for pair in containerd:containerd containerd:ctr containerd:containerd-shim-runc-v2 runc:runc iproute2:ip \
    nftables:nft conntrack:conntrack util-linux:nsenter util-linux:unshare mount:mount procps:sysctl \
    binutils:strip gcc:gcc busybox:busybox; do
    PATH=$PATH:/usr/sbin:/sbin command -v "${pair#*:}" >/dev/null || echo "${pair%%:*}"
  done | sort -u
  has_cni || echo containernetworking-plugins
  # gcc does not depend on the C library's headers.
  [ -e /usr/include/stdlib.h ] || echo libc6-dev
}

install_system_packages() {
  local missing
  missing=$(missing_system_packages | xargs)
  if [ -z "$missing" ]; then
    echo "container runtime and network tools: installed"
    return
  fi
  # shellcheck disable=SC2086 # one word for each package
  require_packages $missing
}

# Checksum of the files that pin the versions of a group of programs. The programs are rebuilt when it changes.
stamp_of() { cat e2e/kubernetes/"$1"/* | sha256sum | cut -d' ' -f1; }
is_built() { [ "$(cat "$bin/$1.stamp" 2>/dev/null)" = "$(stamp_of "$1")" ]; }

# Omitting debug information and collecting garbage less often saves 40 % of the build time.
go_build() {
  local directory=$1
  shift
  (
    cd "e2e/kubernetes/$directory" || exit
    env CGO_ENABLED=0 GOTOOLCHAIN=local GOFLAGS="-modcacherw -buildvcs=false" GOCACHE="$cache/build/objects" \
      GOMODCACHE="$cache/build/modules" GOGC=400 nice -n 5 go build -trimpath -gcflags=all=-dwarf=false "$@"
  )
}

# Arguments: name of the group, its description, arguments of go build.
build_group() {
  local name=$1 what=$2
  shift 2
  if is_built "$name"; then
    echo "$what: already built"
    return
  fi
  say "building $what"
  local free_mib
  mkdir -p "$bin"
  free_mib=$(df -Pm "$cache" | awk 'NR == 2 { print $4 }')
  [ "$free_mib" -ge "$build_mib" ] || stop "the build needs $build_mib MiB of disk space, but $cache has only $free_mib" \
    "free some space, or choose another directory: export XDG_CACHE_HOME=..."
  with_progress "building $what" go_build "$name" "$@" || stop "could not build $what"
  [ "$name" != etcd ] || mv "$bin/server" "$bin/etcd"
  stamp_of "$name" >"$bin/$name.stamp"
  built=yes
}

build_etcd() { build_group etcd etcd -ldflags "-s -w" -o "$bin/" tool; }

build_all() {
  local version="k8s.io/component-base/version" major minor
  IFS=. read -r major minor _ <<<"$built_version"
  if ! is_built control-plane || ! is_built etcd || ! is_built coredns; then install_go; fi
  build_group control-plane "Kubernetes $built_version (8 to 11 minutes on two cores, once)" \
    -ldflags "-s -w -X $version.gitVersion=v$built_version -X $version.gitMajor=$major -X $version.gitMinor=$minor" \
    -o "$bin/" tool
  build_etcd
  build_group coredns CoreDNS -ldflags "-s -w" -o "$bin/coredns" .
}

# Tries npm first, because building Helm requires Go.
install_helm() {
  bash e2e/kubernetes/helm.sh "$bin" npm && return
  install_go
  bash e2e/kubernetes/helm.sh "$bin" go || stop "could not install Helm"
}

has_pause() { cmp -s e2e/kubernetes/pause.c "$bin/pause.stamp"; }

build_pause() {
  has_pause && return
  gcc -Os -Wall -static -o "$bin/pause" e2e/kubernetes/pause.c || stop "could not build the pause program" \
    "it is linked statically, which requires the package libc6-dev"
  cp e2e/kubernetes/pause.c "$bin/pause.stamp"
}

check() {
  local missing=() group
  if [ -z "${DTKV_BUILD_KUBERNETES:-}" ] && has_conda_packages "$packaged" "${packages[@]}"; then
    is_built etcd && [ "$packaged/bin/etcd" -ef "$bin/etcd" ] || missing+=(etcd)
    bin=$packaged/bin
  else
    for group in control-plane etcd coredns; do is_built "$group" || missing+=("$group"); done
    [ -x "$bin/helm" ] || missing+=(helm)
  fi
  has_pause || missing+=(pause)
  [ "$(kubernetes_bin)" -ef "$bin" ] || missing+=("$cache/current")
  # shellcheck disable=SC2207 # package names contain no spaces
  missing+=($(missing_system_packages))
  [ "${#missing[@]}" = 0 ] || stop "missing: ${missing[*]}" "run e2e/kubernetes/install.sh"
  echo "everything is installed in $bin"
}

if [ "${1:-}" = --check ]; then
  check
  exit
fi
[ "$(uname -s)" = Linux ] || stop "Kubernetes nodes require Linux, this is $(uname -s)" \
  "run the tests on an existing cluster, as described at the top of e2e/test"
say "checking the requirements of Kubernetes"
install_system_packages
mkdir -p "$cache"
built=no
if [ -z "${DTKV_BUILD_KUBERNETES:-}" ] && install_conda_packages "$packaged" "${packages[@]}"; then
  is_built etcd || install_go
  build_etcd
  # Not a symbolic link: the cluster mounts this directory elsewhere.
  ln -f "$bin/etcd" "$packaged/bin/etcd"
  bin=$packaged/bin
else
  build_all
  install_helm
fi
# Sources and object files take several GiB and are no longer needed.
[ "$built" = no ] || rm -rf "$cache/build"
build_pause
bash e2e/tools/promtool.sh "$bin"
ln -sfnr "$(dirname "$bin")" "$cache/current"
say "Kubernetes is installed in $bin"
