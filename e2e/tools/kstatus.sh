#!/usr/bin/env bash
# Checks and builds e2e/kubernetes/kstatus, which reads the status of objects as Flux does, into the directory that is its
# argument.
. "$(dirname "$(realpath "$0")")/setup.sh"
. e2e/tools/go.sh

directory=${1:?give the directory for kstatus}
sources=e2e/kubernetes/kstatus
stamp=$(cat "$sources"/* | sha256sum)

if [ "$(cat "$directory/stamp" 2>/dev/null)" = "$stamp" ]; then
  echo "kstatus: already built"
  exit
fi
say "building kstatus"
install_go
unformatted=$("$(go env GOROOT)/bin/gofmt" -l "$sources")
[ -z "$unformatted" ] || stop "not formatted: $unformatted" "run gofmt -w $sources"
export CGO_ENABLED=0 GOTOOLCHAIN=local GOFLAGS=-buildvcs=false
go vet -C "$sources" .
go build -C "$sources" -o "$directory/kstatus" .
echo "$stamp" >"$directory/stamp"
