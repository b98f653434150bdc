#!/usr/bin/env bash
# Checks and builds the libraries for Python, Go and Java with their own Makefiles, and installs grpcurl. Works on a copy in
# ~/.cache/dtkv/languages, and skips a language if nothing has changed. DTKV_LANGUAGE selects one. The tests run:
#   run/LANGUAGE        the driver and the examples with their runtime, which also work in a container image
#   projects/LANGUAGE   two examples that got the library as users do: from a wheel, by `go get`, or from Maven
. "$(dirname "$(realpath "$0")")/setup.sh"
. e2e/tools/toolchains.sh

grpcurl_version=1.9.3

# Tries conda-forge first, because building grpcurl takes minutes.
install_grpcurl() {
  local home=$cache/grpcurl-$grpcurl_version
  if [ ! -x "$home/bin/grpcurl" ] && ! install_conda_packages "$home" "grpcurl=$grpcurl_version"; then
    say "building grpcurl $grpcurl_version"
    GOBIN=$home/bin go install "github.com/fullstorydev/grpcurl/cmd/grpcurl@v$grpcurl_version"
  fi
  ln -sf "$home/bin/grpcurl" "$cache/grpcurl"
}

# A reproducible archive of what a language needs, without what `make` may have left in the checkout.
sources() {
  git --git-dir="$cache/empty.git" --work-tree=. ls-files -z --others --exclude-standard -- \
    LICENSE client/contract/{proto/dtkv,tests/names.tsv} "client/$1" "client/examples/$1" |
    tar -c --null --files-from=- --mtime=@1 --owner=0 --group=0
}

# Each of these adds a runtime to the directory that `make bundle` has filled.
runtime_go() { :; }

runtime_java() {
  jlink --add-modules java.base,java.logging,java.naming,java.sql,jdk.unsupported \
    --no-header-files --no-man-pages --output "$1/jre"
}

runtime_python() {
  local executable standard library
  executable=$(python3 -c 'import sys; print(sys.executable)')
  standard=$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
  library=$1/lib/$(basename "$standard")
  mkdir -p "$1/bin" "$library"
  cp -L "$executable" "$1/bin/python3"
  # Leaves out large parts of the standard library that no service needs.
  tar -ch -C "$standard" --exclude={__pycache__,'config-*',ensurepip,idlelib,site-packages,test,'*tkinter*'} . |
    tar -x -C "$library"
  # Some builds of Python bring libraries like OpenSSL, and find them by a relative path.
  find "$standard/lib-dynload" -name '*.so' -not -name '*tkinter*' -exec ldd "$executable" {} + |
    awk '$3 ~ /\/\.\.\// { print $3 }' | sort -u |
    xargs --no-run-if-empty -I{} cp -L {} "$1/lib"
}

# Each of these makes a project in the current, empty directory. Arguments: the sources, and the bundle.
project_go() {
  local module
  module=$(go list -C "$1/client/go" -m)
  export GIT_CONFIG_GLOBAL=$PWD/gitconfig GOPRIVATE=${module%/client/go}
  git config --global protocol.allow never
  git config --global protocol.file.allow always
  git config --global "url.file://$1.insteadOf" "https://${GOPRIVATE%.git}"
  git -C "$1" init --quiet --initial-branch=main
  git -C "$1" add LICENSE client/go
  git -C "$1" -c user.name=test -c user.email=test@example.com commit --quiet --message="Add the library"
  mkdir cmd
  cp -R "$1"/client/examples/go/{counter,service} cmd
  go mod init example.com/shop
  # The build of the library has downloaded and verified its dependencies.
  GOPROXY=file://$GOMODCACHE/cache/download GOSUMDB=off go get "$module@main"
  go build -o . ./cmd/...
}

project_java() {
  local version library
  version=$(sed -n 's|^  <version>\(.*\)</version>|\1|p' "$2/dist/pom.xml")
  library=$2/dist/dtkv-client-$version
  jar --list --file "$library-sources.jar" | grep -x dev/dtkv/Store.java >/dev/null
  jar --list --file "$library-javadoc.jar" | grep 'dev/dtkv/Store.html$' >/dev/null
  rm -rf "$cache/maven/dev/dtkv"
  install_jar "$2/dist/pom.xml" "$library.jar"
  install_jar "$2/dist/spring-boot/pom.xml" "$2/dist/spring-boot/dtkv-spring-boot-$version.jar"

  mkdir -p src/main/java/example
  cp "$1"/client/examples/java/src/main/java/example/{Counter,Service}.java src/main/java/example
  cp "$1/client/examples/java/pom.xml" .
  mvn --batch-mode --quiet compile dependency:copy-dependencies -DoutputDirectory=lib
  jar --create --file lib/shop.jar -C target/classes .
  ln -s "$cache/run/java/jre" .

  cp -R "$1/client/examples/java/spring-boot" spring
  mvn --batch-mode --quiet --file spring compile dependency:copy-dependencies -DoutputDirectory=lib
  # Spring needs more modules than the small runtime has.
  ln -s "$(realpath "$(command -v java)")" spring/java

  # The driver with the oldest jars, laid out like a bundle.
  mkdir -p oldest/java
  cp "$1/client/java/src/test/oldest/pom.xml" oldest/java
  mvn --batch-mode --quiet --file oldest/java dependency:copy-dependencies -DoutputDirectory=lib
  cp "$2/lib/programs.jar" oldest/java/lib
  ln -s "$cache/run/java/jre" oldest/java
}

install_jar() {
  mvn --batch-mode --quiet --file "$1" install:install-file -DpomFile="$1" -Dfile="$2"
}

project_python() {
  python3 -m venv .
  bin/pip freeze --path "$2/app" --exclude dtkv >tested-versions.txt
  bin/pip install --no-compile --constraint tested-versions.txt "$2"/dist/*.whl
  mkdir app
  cp "$1"/client/examples/python/{counter,service}.py app
  cp -R "$1/client/python/tests/surroundings" .
  cp -R "$1/client/examples/python/testing" surroundings
  bin/pip install --no-compile --target surroundings/servers -r surroundings/servers.txt
  bin/pip install --no-compile --no-warn-conflicts --target surroundings/oldest -r surroundings/oldest.txt
}

build() {
  local language=$1 began=$SECONDS stamp
  local copy=$cache/build/$language bundle=$cache/run/$language project=$cache/projects/$language
  local stamp_file=$cache/$language.stamp
  stamp=$({ sources "$language" && cat e2e/tools/{languages,toolchains}.sh && python3 --version; } | sha256sum)
  if [ "$(cat "$stamp_file" 2>/dev/null)" = "$stamp" ]; then
    echo "$language: already checked and built"
    return
  fi
  say "checking and building the library for $language"
  rm -rf "$stamp_file" "$copy"
  mkdir -p "$copy"/{bundle,project} "$cache"/{run,projects}
  sources "$language" | tar -xm -C "$copy"
  make --silent -C "$copy/client/$language" check bundle OUT="$copy/bundle"
  "runtime_$language" "$copy/bundle"
  (
    cd "$copy/project" || exit
    "project_$language" "$copy" "$copy/bundle"
  )
  # Only now, because running tests may use the old ones.
  rm -rf "$bundle" "$project" "$copy/bundle/dist"
  mv "$copy/bundle" "$bundle"
  mv "$copy/project" "$project"
  rm -rf "$copy"
  echo "$stamp" >"$stamp_file"
  echo "$language: checked and built in $((SECONDS - began)) s"
}

mkdir -p "$cache"
install_toolchains
install_grpcurl
# Lets git apply the .gitignore files even if the checkout is no clone.
git init --quiet --bare "$cache/empty.git"
for language in ${DTKV_LANGUAGE:-python go java}; do
  # Cargo builds the driver and the examples for Rust.
  [ "$language" = rust ] || build "$language"
done
