#!/usr/bin/env bash
# Installs Keycloak and oauth2-proxy in ~/.cache/dtkv/oidc, for the test in which people sign in.
. "$(dirname "$(realpath "$0")")/setup.sh"
. e2e/tools/toolchains.sh

home=$(tool_cache)/oidc
keycloak_version=26.4.7
proxy_version=7.15.1

install_keycloak() {
  say "installing Keycloak $keycloak_version"
  install_toolchains
  rm -rf "$home"/keycloak*
  mkdir -p "$home"
  (cd "$home" && mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
    -Dartifact="org.keycloak:keycloak-quarkus-dist:$keycloak_version:tar.gz" -DoutputDirectory="$home")
  tar -xzf "$home"/keycloak-*.tar.gz -C "$home"
  rm "$home"/keycloak-*.tar.gz
  # Otherwise each start would do this again.
  "$home/keycloak-$keycloak_version/bin/kc.sh" build --db=dev-file
  ln -s "keycloak-$keycloak_version" "$home/keycloak"
}

[ "$(readlink "$home/keycloak")" = "keycloak-$keycloak_version" ] || install_keycloak
if [ ! -x "$home/proxy/bin/oauth2-proxy" ] && ! install_conda_packages "$home/proxy" "oauth2-proxy=$proxy_version"; then
  say "building oauth2-proxy"
  install_go
  GOBIN=$home/proxy/bin go install "github.com/oauth2-proxy/oauth2-proxy/v7@v$proxy_version"
fi
