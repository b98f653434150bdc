#!/usr/bin/env bash
# Builds the controllers of cert-manager, for the long tests on Kubernetes. They and their definitions are installed in
# ~/.cache/dtkv/cert-manager.
. "$(dirname "$(realpath "$0")")/setup.sh"
. e2e/tools/go.sh

home=$(tool_cache)/cert-manager
sources=e2e/kubernetes/cert-manager
stamp=$(cat "$sources"/* | sha256sum)

# The tests ask little of it, so it is not optimized, which shortens the build.
build() {
  CGO_ENABLED=0 GOTOOLCHAIN=local nice -n 19 go build -C "$sources" -buildvcs=false \
    -gcflags="all=-N -l -dwarf=false" -ldflags "-s -w" -o "$home/bin/cert-manager" .
}

install_definitions() {
  local module
  module=$(go list -C "$sources" -m -f '{{.Dir}}' github.com/cert-manager/cert-manager) || return
  install -D -m 644 -t "$home/crds" "$module"/deploy/crds/cert-manager.io_*.yaml
}

if [ "$(cat "$home/sources.stamp" 2>/dev/null)" = "$stamp" ]; then
  echo "cert-manager: already built"
  exit
fi
say "building cert-manager"
install_go
with_progress "building cert-manager" build || stop "could not build cert-manager"
install_definitions || stop "could not install the definitions of cert-manager"
echo "$stamp" >"$home/sources.stamp"
