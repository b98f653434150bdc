#!/usr/bin/env bash
# Installs what the tests of HTTP behind a proxy need in ~/.cache/dtkv/http: nginx, requests, and a generator of clients.
# Also lints their Python program; its types are checked by the test, against the generated client.
. "$(dirname "$(realpath "$0")")/setup.sh"

cache=$(tool_cache)/http
program=e2e/tests/cluster/http/python
mkdir -p "$cache"

if install_conda_packages "$cache/conda" nginx=1.30.0; then
  ln -sf "$cache/conda/sbin/nginx" "$cache/nginx"
else
  PATH=$PATH:/usr/sbin
  command -v nginx >/dev/null || require_packages nginx-light
  ln -sf "$(command -v nginx)" "$cache/nginx"
fi
if ! cmp -s "$program/requirements.txt" "$cache/python/requirements.txt"; then
  python3 -m venv --clear "$cache/python"
  "$cache/python/bin/pip" install --quiet --disable-pip-version-check --no-compile -r "$program/requirements.txt"
  cp "$program/requirements.txt" "$cache/python"
fi
rules=(--no-cache --config client/python/pyproject.toml "$program")
"$cache/python/bin/ruff" format --diff "${rules[@]}"
"$cache/python/bin/ruff" check "${rules[@]}"
