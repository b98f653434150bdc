#!/usr/bin/env bash
# Builds and lints the examples in client/examples with their own Makefiles, and installs grpcurl. Works on a copy in
# ~/.cache/dtkv/languages, and skips a language if nothing has changed. `run/LANGUAGE` there holds the examples together
# with their runtime, so that the tests can run the same files on this machine and in a container image.
. "$(dirname "$0")/setup.sh"
. e2e/go.sh

cache=$(tool_cache)/languages
grpcurl_version=1.9.3

export CGO_ENABLED=0 GOTOOLCHAIN=local GOGC=400 GOCACHE=$cache/go/objects GOMODCACHE=$cache/go/modules
export GOFLAGS="-modcacherw -buildvcs=false -gcflags=all=-dwarf=false -ldflags=-s"
# The build is too short for the JVM's optimizing compiler to pay off.
export MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$cache/maven"

install_toolchains() {
  local packages=()
  command -v make >/dev/null || packages+=(make)
  command -v protoc >/dev/null || packages+=(protobuf-compiler)
  command -v jlink >/dev/null || packages+=(default-jdk-headless)
  command -v mvn >/dev/null || packages+=(maven)
  python3 -c 'import ensurepip' 2>/dev/null || packages+=(python3-venv)
  [ "${#packages[@]}" = 0 ] || require_packages "${packages[@]}"
  install_go
}

# Tries conda-forge first, because building grpcurl takes minutes.
install_grpcurl() {
  local home=$cache/grpcurl-$grpcurl_version
  if [ ! -x "$home/bin/grpcurl" ] && ! install_conda_packages "$home" "grpcurl=$grpcurl_version"; then
    say "building grpcurl $grpcurl_version"
    GOBIN=$home/bin go install "github.com/fullstorydev/grpcurl/cmd/grpcurl@v$grpcurl_version"
  fi
  ln -sf "$home/bin/grpcurl" "$cache/grpcurl"
}

# A reproducible archive of a language's examples and the contract, without what `make` may have left in the clone.
sources() {
  sed '/^#/d; s|^/||' client/examples/.gitignore |
    tar -c -C client --exclude-from=- --sort=name --mtime=@1 --owner=0 --group=0 contract/proto/dtkv "examples/$1"
}

# Each of these runs in the directory of a finished build, and fills the directory that it is given.
bundle_go() { find bin -maxdepth 1 -type f -exec cp -t "$1" {} +; }

bundle_java() {
  jlink --add-modules java.base,java.logging,java.naming,jdk.crypto.ec,jdk.unsupported \
    --no-header-files --no-man-pages --output "$1/jre"
  cp -r target/dependency "$1/lib"
  jar --create --file "$1/lib/examples.jar" -C target/classes .
}

bundle_python() {
  local standard library
  standard=$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
  library=$1/lib/$(basename "$standard")
  mkdir -p "$1/bin" "$library"
  cp -L .venv/bin/python3 "$1/bin"
  # Leaves out large parts of the standard library that no service needs.
  tar -ch -C "$standard" --exclude={__pycache__,'config-*',ensurepip,idlelib,site-packages,test,'*tkinter*'} . |
    tar -x -C "$library"
  .venv/bin/pip install --quiet --disable-pip-version-check --no-compile --target "$1/app" -r requirements.txt
  cp -r ./*.py dtkv "$1/app"
}

build() {
  local language=$1 began=$SECONDS stamp
  local copy=$cache/build/$language bundle=$cache/run/$language stamp_file=$cache/$language.stamp
  stamp=$({ sources "$language" && cat e2e/languages.sh && python3 --version; } | sha256sum)
  if [ "$(cat "$stamp_file" 2>/dev/null)" = "$stamp" ]; then
    echo "$language: already built and linted"
    return
  fi
  say "building and linting the examples in $language"
  rm -rf "$stamp_file" "$copy"
  mkdir -p "$copy/bundle" "$cache/run"
  sources "$language" | tar -xm -C "$copy"
  (
    cd "$copy/examples/$language" || exit
    make --silent lint
    "bundle_$language" "$copy/bundle"
  )
  # Only now, because running tests may use the old one.
  rm -rf "$bundle"
  mv "$copy/bundle" "$bundle"
  rm -rf "$copy"
  echo "$stamp" >"$stamp_file"
  echo "$language: built and linted in $((SECONDS - began)) s"
}

mkdir -p "$cache"
install_toolchains
install_grpcurl
for language in python go java; do build "$language"; done
