#!/usr/bin/env bash
# Installs mdBook and its plugin for diagrams in ~/.cache/dtkv/mdbook, for e2e/site.
. "$(dirname "$(realpath "$0")")/setup.sh"

home=$(tool_cache)/mdbook
packages=(mdbook=0.5.2 mdbook-mermaid=0.17.0)
if ! install_conda_packages "$home" "${packages[@]}"; then
  say "building ${packages[*]}"
  cargo install --quiet --locked --root "$home" "${packages[@]/=/@}" ||
    stop "could not install mdBook" "add micromamba to PATH, or install Rust"
  # The next run then finds these versions, and installs nothing.
  echo "${packages[*]}" >"$home/packages.stamp"
fi
