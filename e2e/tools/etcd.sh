#!/usr/bin/env bash
# Installs etcd and etcdctl in ~/.cache/dtkv/etcd, for the test that moves data from etcd to DtKV.
. "$(dirname "$(realpath "$0")")/setup.sh"

home=$(tool_cache)/etcd
if ! install_conda_packages "$home" etcd=3.4.16; then
  command -v etcd >/dev/null && command -v etcdctl >/dev/null || require_packages etcd-server etcd-client
  mkdir -p "$home/bin"
  ln -sf "$(command -v etcd)" "$(command -v etcdctl)" "$home/bin"
fi
