#!/usr/bin/env bash
# Tests today's libraries for Go, Java and Python against those of an earlier release. e2e/upgrades calls it.
#   e2e/tools/earlier-libraries.sh COMMIT DIRECTORY
# It compares their public interfaces, and builds the driver and the examples of that release twice, in DIRECTORY:
#   libraries   with the libraries of that release; only once
#   programs    unchanged, with today's libraries; laid out like a cache, so that XDG_CACHE_HOME can name it
# Run languages.sh first. This script reads its results, and shares only the caches of the toolchains with it.
. "$(dirname "$(realpath "$0")")/setup.sh"
. e2e/tools/toolchains.sh

[ $# = 2 ] || stop "usage: e2e/tools/earlier-libraries.sh COMMIT DIRECTORY"
commit=$1
home=$(cd "$OLDPWD" && realpath -m -- "$2")
earlier=$home/libraries-source/client
today=$cache/run

apidiff=golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f
japicmp_version=1.1.0
copy_dependencies=org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
griffe=griffe==2.4.1

# Lines of those tools that break no program on a supported toolchain.
harmless=(
  '^- Version: value changed'
  # gRPC adds each new call to the interface of its generated client, which programs only use.
  '^- \./dtkvv1\.\w+Client\.\w+: added$'
  # Only the library makes these objects.
  '^dtkv\._(blocking\.(Cache|Store)|watches\.Follower)\.__init__: '
  # Messages of protobuf take only keywords.
  '^dtkv\.v1\..*\.__init__: Positional parameter was moved'
  # The type hints had this name for the field `self`, though no call could use it. Now it names the message.
  '^dtkv\.v1\.admin_pb2\.NodeStatus\.__init__: Parameter is now required: .* self_: '
  # These methods were made by a function.
  '^dtkv\._blocking\.(Cache\.snapshots|Store\.cache): .*: attribute -> function$'
  # The messages are now generated for the oldest protobuf. In the newest, their base class extends the earlier one.
  'MODIFIED SUPERCLASS: .* \(<- com\.google\.protobuf\.Generated(Message|File)\)$'
  'MODIFIED CLASS: PUBLIC FINAL dev\.dtkv\.v1\.\S+ +\(\w+ \w+\)$'
  # The library now needs Java 25 instead of 17, as the "To do" list for upgrades says.
  'CLASS FILE FORMAT VERSION: 69\.0 <- 61\.0$'
  # The rest of japicmp's report.
  '^(Comparing \w+ compatibility of .*|No changes\.|\s*=== +CLASS FILE FORMAT VERSION: .*)?$'
)

build_libraries() {
  local new=$home/libraries.new language
  say "building the libraries of $commit"
  rm -rf "$new" "$home/libraries-source"
  mkdir -p "$new"/{go,java,python} "$home/libraries-source"
  git archive "$commit" LICENSE client/{contract/proto,examples,go,java,python} | tar -xm -C "$home/libraries-source"
  for language in go java python; do
    # The generator that those releases pin has no build for today's Python. A bundle installs it, but never runs it.
    make --silent -C "$earlier/$language" bundle OUT="$new/$language" GENERATOR=grpcio-tools
  done
  cp -R "$today/java/jre" "$new/java"
  cp -R "$today"/python/{bin,lib} "$new/python"
  rm -rf "$home/libraries"
  mv "$new" "$home/libraries"
}

# Each of these fills a bundle with the earlier programs and today's library.
programs_go() {
  mkdir -p "$1" "$work/examples"
  cp -R client/go "$work"
  rm -r "$work/go/internal/driver"
  cp -R "$earlier/go/internal/driver" "$work/go/internal"
  cp -R "$earlier/examples/go" "$work/examples"
  go build -C "$work/go" -o "$1/" ./internal/driver
  # Like `go get`, -mod=mod raises the versions of indirect dependencies.
  go build -C "$work/examples/go" -mod=mod -o "$1/" ./...
}

# The sources have to compile, and the classes that were compiled back then have to run.
programs_java() {
  cp -R "$today/java" "$1"
  rm "$1/lib/programs.jar"
  javac -J-XX:TieredStopAtLevel=1 --release 25 -Xlint:all -Werror -cp "$1/lib/*" -d "$work/classes" \
    "$earlier"/examples/java/src/main/java/example/*.java "$earlier"/java/src/test/java/driver/*.java
  cp "$home/libraries/java/lib/programs.jar" "$1/lib"
}

programs_python() {
  local programs=("$earlier"/examples/python/*.py "$earlier/python/tests/driver.py")
  (cd client/python && "$earlier/python/.venv/bin/mypy" --cache-dir "$home/mypy" --follow-imports=silent "${programs[@]}")
  cp -R "$today/python" "$1"
  cp "${programs[@]}" "$1/app"
}

# Each of these prints the incompatible changes, one in each line.
breaks_go() {
  local module
  module=$(go list -C client/go -m)
  (cd "$earlier/go" && go run "$apidiff" -m -w "$work/go.api" "$module")
  (cd client/go && go run "$apidiff" -m -incompatible "$work/go.api" "$module")
}

breaks_java() {
  cat >"$work/pom.xml" <<END
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>dev.dtkv</groupId><artifactId>comparison</artifactId><version>1</version>
  <dependencies><dependency>
    <groupId>com.github.siom79.japicmp</groupId><artifactId>japicmp</artifactId><version>$japicmp_version</version>
  </dependency></dependencies>
</project>
END
  mvn --batch-mode --quiet --file "$work" "$copy_dependencies" -DoutputDirectory=japicmp >&2
  # The records in the package-private interface Cursor are public only by the rules of the language.
  java -XX:TieredStopAtLevel=1 -cp "$work/japicmp/*" japicmp.JApiCmp --only-incompatible --exclude 'dev.dtkv.Cursor*' \
    --old "$home"/libraries/java/lib/dtkv-client-*.jar --old-classpath "$(jars "$home/libraries")" \
    --new "$today"/java/lib/dtkv-client-*.jar --new-classpath "$(jars "$today")"
}

jars() { find "$1/java/lib" -name '*.jar' | paste -s -d :; }

breaks_python() {
  "$earlier/python/.venv/bin/pip" install --no-compile "$griffe"
  "$earlier/python/.venv/bin/python" - "$earlier/python/src" client/python/src <<'END'
import sys

import griffe

old, new = (griffe.load("dtkv", search_paths=[path], resolve_aliases=True) for path in sys.argv[1:])
for change in griffe.find_breaking_changes(old, new):
    print(f"{change.obj.path}: {change.kind.value}: {change.old_value} -> {change.new_value}")
END
}

install_toolchains
[ -d "$today" ] || stop "today's libraries are not built" "run e2e/tools/languages.sh"
[[ -d $home/libraries && -d $earlier ]] || build_libraries
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bundles=$home/programs/dtkv/languages
rm -rf "$home/programs"
mkdir -p "$bundles/run"
ln -s run "$bundles/projects"
for language in ${DTKV_LANGUAGE:-python go java}; do
  say "building the programs of $commit with today's library for $language"
  "programs_$language" "$bundles/run/$language"
  "breaks_$language" >"$work/breaks"
  if grep -vE -f <(printf '%s\n' "${harmless[@]}") "$work/breaks"; then
    stop "the changes above break programs for $language" "keep what $commit had, and add to it"
  fi
  echo "$language: compatible with $commit"
done
