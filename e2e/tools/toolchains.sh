# shellcheck shell=bash
# The toolchains of Go, Java and Python, with their downloads in $cache. Source this file after setup.sh.
. e2e/tools/go.sh

cache=$(tool_cache)/languages

export CGO_ENABLED=0 GOTOOLCHAIN=local GOGC=400 GOCACHE=$cache/go/objects GOMODCACHE=$cache/go/modules
export GOFLAGS="-modcacherw -buildvcs=false -gcflags=all=-dwarf=false -ldflags=-s"
export PIP_QUIET=1 PIP_DISABLE_PIP_VERSION_CHECK=1
# The build is too short for the JVM's optimizing compiler to pay off.
export MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$cache/maven"

install_toolchains() {
  local packages=()
  command -v git >/dev/null || packages+=(git)
  command -v make >/dev/null || packages+=(make)
  command -v protoc >/dev/null || packages+=(protobuf-compiler)
  [ "${#packages[@]}" = 0 ] || require_packages "${packages[@]}"
  require_python
  require_java
  install_go
}
