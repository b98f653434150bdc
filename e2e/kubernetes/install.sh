#!/usr/bin/env bash
# Installs Kubernetes for the end-to-end tests. Builds the control plane, kubelet, kube-proxy, kubectl, etcd and CoreDNS
# in the versions that the go.mod files in this directory pin, and installs the container runtime with apt-get.
#   e2e/kubernetes/install.sh              installs missing parts
#   e2e/kubernetes/install.sh --check      only lists missing parts; exits with 1 if there are any
. "$(dirname "$0")/../setup.sh"
. e2e/go.sh

kubernetes=$(kubernetes_version)
cache=$(kubernetes_cache)
bin=$cache/$kubernetes/bin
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
  local packages
  packages=$(missing_system_packages | xargs)
  if [ -z "$packages" ]; then
    echo "container runtime and network tools: installed"
    return
  fi
  # shellcheck disable=SC2086 # one word for each package
  require_packages $packages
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
  after_"${name//-/_}"
  stamp_of "$name" >"$bin/$name.stamp"
  built=yes
}

# Kubernetes ships the pause program, which runs in every pod, as a single C file.
after_control_plane() {
  local source=$cache/build/modules/k8s.io/kubernetes@v$kubernetes/build/pause/linux/pause.c
  gcc -Os -Wall -static -DVERSION="v$kubernetes" -o "$bin/pause" "$source" || stop "could not build the pause program" \
    "it is linked statically, which requires the package libc6-dev"
}
after_etcd() { mv "$bin/server" "$bin/etcd"; }
after_coredns() { :; }

build_all() {
  local version="k8s.io/component-base/version" minor=${kubernetes#*.}
  build_group control-plane "Kubernetes $kubernetes (8 to 11 minutes on two cores, once)" \
    -ldflags "-s -w -X $version.gitVersion=v$kubernetes -X $version.gitMajor=${kubernetes%%.*} -X $version.gitMinor=${minor%%.*}" \
    -o "$bin/" tool
  build_group etcd etcd -ldflags "-s -w" -o "$bin/" tool
  build_group coredns CoreDNS -ldflags "-s -w" -o "$bin/coredns" .
  # Sources and object files take several GiB and are no longer needed.
  [ "$built" = no ] || rm -rf "$cache/build"
}

# Tries npm first, because building Helm requires Go.
install_helm() {
  bash e2e/kubernetes/helm.sh "$bin" npm && return
  install_go
  bash e2e/kubernetes/helm.sh "$bin" go || stop "could not install Helm"
}

# promtool checks the alerts of the chart. Extracted from the package, because installing it would start Prometheus.
install_promtool() {
  if [ -x "$bin/promtool" ] || command -v promtool >/dev/null; then
    echo "promtool: installed"
    return
  fi
  say "installing promtool"
  local scratch result=0
  scratch=$(mktemp -d)
  (
    cd "$scratch"
    apt-get download -q prometheus || { as_root apt-get update -q && apt-get download -q prometheus; } || exit
    dpkg-deb --fsys-tarfile ./prometheus_*.deb | tar -x ./usr/bin/promtool && install -m 755 usr/bin/promtool "$bin/promtool"
  ) || result=$?
  rm -rf "$scratch"
  [ "$result" = 0 ] || echo "could not install promtool: the tests of the alerts will be skipped"
}

check() {
  local missing=() group
  for group in control-plane etcd coredns; do is_built "$group" || missing+=("$group"); done
  [ -x "$bin/helm" ] || missing+=(helm)
  # shellcheck disable=SC2207 # package names contain no spaces
  missing+=($(missing_system_packages))
  [ "${#missing[@]}" = 0 ] || stop "missing: ${missing[*]}" "run e2e/kubernetes/install.sh"
  echo "everything is installed in $bin"
}

built=no
if [ "${1:-}" = --check ]; then
  check
  exit
fi
[ "$(uname -s)" = Linux ] || stop "Kubernetes nodes require Linux, this is $(uname -s)" \
  "run the tests on an existing cluster, as described at the top of e2e/test"
say "checking the requirements of Kubernetes"
install_system_packages
mkdir -p "$cache"
if ! is_built control-plane || ! is_built etcd || ! is_built coredns; then install_go; fi
build_all
install_helm
install_promtool
say "Kubernetes $kubernetes is installed in $bin"
