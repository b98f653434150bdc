#!/usr/bin/env bash
# Installs MinIO, the S3 server for the tests of backups, in ~/.cache/dtkv/minio.
. "$(dirname "$(realpath "$0")")/setup.sh"
. e2e/tools/go.sh

home=$(tool_cache)/minio
if [ ! -x "$home/bin/minio" ] && ! install_conda_packages "$home" minio-server=2025.01.20.14.49.07; then
  say "building MinIO"
  install_go
  CGO_ENABLED=0 GOBIN=$home/bin go install github.com/minio/minio@RELEASE.2025-01-20T14-49-07Z
fi
