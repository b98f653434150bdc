#!/usr/bin/env bash
# The tools for the console in node/api/console. They live in ~/.cache/dtkv/console, so the clone needs no node_modules.
#   e2e/tools/console.sh            installs what the tests named `console` need: Chromium and the npm packages
#   e2e/tools/console.sh --check    checks types, lints, formatting and the bundle, and runs the unit tests; needs no Chromium
#                                   It also checks the example for Node.js, and so does --format.
#   e2e/tools/console.sh --bundle   writes the bundle that the node embeds, in node/api/console/dist
#   e2e/tools/console.sh --format   formats the source and the tests
#   e2e/tools/console.sh --load-time HOST:PORT   measures how fast the console of a plaintext node loads at 100 ms of latency
. "$(dirname "$(realpath "$0")")/setup.sh"

cache=$(tool_cache)/console
tools=$cache/node_modules/.bin
console=$PWD/node/api/console
example=$PWD/client/examples/nodejs

# The tests prefer the headless shell, which not every distribution has.
install_browser() {
  if [ -n "${DTKV_CHROMIUM:-}" ]; then
    command -v "$DTKV_CHROMIUM" >/dev/null || stop "DTKV_CHROMIUM names no program: $DTKV_CHROMIUM" "correct or unset it"
    return
  fi
  command -v chromium-headless-shell >/dev/null && return
  apt_install chromium-headless-shell && return
  command -v chromium >/dev/null || require_packages chromium
}

install_programs() {
  require_version Node.js 26 node --version
  [[ $1 == --check || $1 == --bundle || $1 == --format ]] || install_browser
}

install_tools() {
  local stamp
  stamp=$(cat package.json package-lock.json | sha256sum)
  if [ "$(cat "$cache/node_modules/.stamp" 2>/dev/null)" = "$stamp" ]; then
    echo "npm packages: installed"
    return
  fi
  mkdir -p "$cache"
  cp package.json package-lock.json "$cache"
  (cd "$cache" && npm ci --ignore-scripts --no-audit --no-fund)
  echo "$stamp" >"$cache/node_modules/.stamp"
}

# Node.js, tsc and esbuild look for packages in the directories above the source, so they work on a copy in the cache.
enter_copy() {
  copy=$(mktemp -d "$cache/copy-XXXXXX")
  trap 'rm -rf "$copy"' EXIT
  cp -r bundle.js package.json tsconfig.json src tests "$copy"
  cp "$example"/*.mjs "$copy/tests"
  cd "$copy" || exit
}

# Each copy has another path, so this also shows that the bundle is reproducible.
check_bundle() {
  node bundle.js
  diff --recursive --brief dist "$console/dist" ||
    stop "the bundle in node/api/console/dist is outdated" "run e2e/tools/console.sh --bundle, and commit the result"
}

write_bundle() {
  node bundle.js
  rm -rf "$console/dist"
  cp -r dist "$console"
}

cd "$console" || exit
install_programs "${1:-}"
install_tools
case ${1:-} in
  "") ;;
  --check)
    "$tools/biome" ci --error-on-warnings --config-path=. . "$example"
    enter_copy
    "$tools/tsc"
    node --test --test-reporter=spec tests/unit/*.test.js
    check_bundle
    ;;
  --bundle)
    enter_copy
    write_bundle
    ;;
  --format) "$tools/biome" check --write --config-path=. . "$example" ;;
  --load-time) node tests/load-time.js "${2:?give the client address of a node, like 127.0.0.1:9332}" ;;
  *) stop "e2e/tools/console.sh has no option $1" "the head of e2e/tools/console.sh lists the options" ;;
esac
