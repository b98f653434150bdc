#!/usr/bin/env bash
# Installs promtool, which checks the alerts of the chart, in the directory that is its argument. It is extracted from
# Debian's package, because installing that would start Prometheus.
. "$(dirname "$(realpath "$0")")/setup.sh"

directory=${1:?give the directory for promtool}

extract() {
  apt-get download -q prometheus || { as_root apt-get update -q && apt-get download -q prometheus; } || return
  dpkg-deb --fsys-tarfile ./prometheus_*.deb | tar -x ./usr/bin/promtool || return
  install -D -m 755 usr/bin/promtool "$directory/promtool"
}

if [ -x "$directory/promtool" ] || command -v promtool >/dev/null; then
  echo "promtool: installed"
  exit
fi
say "installing promtool"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch" && extract || echo "could not install promtool: the tests of the alerts will be skipped"
