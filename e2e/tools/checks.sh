# shellcheck shell=bash disable=SC2154 # `not_done` is from steps.sh
# The checks that e2e/test runs beside the tests. Source this file after steps.sh.

# Arguments: a program, its version on conda-forge, and its arguments. Without micromamba, it is taken from PATH.
run_linter() {
  local name=$1 version=$2 home
  shift 2
  home=$(tool_cache)/$name
  if install_conda_packages "$home" "$name=$version"; then
    "$home/bin/$name" "$@"
  elif command -v "$name" >/dev/null; then
    "$name" "$@"
  else
    echo "$name is missing: install it, or add micromamba to PATH"
    return "$not_done"
  fi
}

check_scripts() {
  local scripts
  mapfile -t scripts < <(grep -rlIE --exclude-dir={.git,target,node_modules} '^#(!.*bash| shellcheck shell=bash)' .)
  run_linter shellcheck 0.11.0 --severity=warning "${scripts[@]}"
}

check_workflows() { run_linter actionlint 1.7.12 .github/workflows/*.yml; }

compose() { run_linter docker-compose 5.5.1 "$@"; }

check_compose() { compose --file node/docs/compose.yaml config --quiet; }

# Advisories are left out: their database changes daily, and is not in a package registry.
check_dependencies() { run_linter cargo-deny 0.19.0 --locked --log-level error check bans licenses sources; }

lychee() { run_linter lychee 0.23.0 "$@"; }

# The tests of pages check links as GitHub follows them. mdBook changes paths and anchors, so the site has its own check.
check_site() {
  local site result=0
  lychee --version || return
  site=$(mktemp -d)
  bash e2e/site "$site" &&
    lychee --offline --include-fragments --no-progress --hidden --index-files index.html --root-dir "$site" \
      --exclude-path '/404\.html$' "$site/**/*.html" || result=$?
  rm -rf "$site"
  return "$result"
}

check_console() {
  if ! command -v npm >/dev/null; then
    echo "Node.js is missing: install it, or run e2e/tools/console.sh"
    return "$not_done"
  fi
  bash e2e/tools/console.sh --check
}

check_pages() { RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps --keep-going "$@"; }

# The crates whose pages users read.
check_library_pages() { check_pages --lib --package=dtkv-{client,contract,credentials,crds,health,text}; }

# With --workspace, a crate also gets the features that only other crates ask for. With `cargo test -p CRATE`, it does not.
check_crates_alone() {
  local packages package
  packages=$(cargo tree --workspace --locked --depth=0 --prefix=none | awk '{ print $1 }') || return
  for package in $packages; do
    cargo check --locked --all-targets --package "$package" || return
  done
  # These need the levels of `tracing` that the node turns off.
  cargo test --locked --package dtkv-client --test library -- --ignored spans::
}

# Arguments go to the test runner.
run_tests() { "$CARGO_TARGET_DIR/debug/dtkv-run-tests" --skipped "$DTKV_SKIPPED" "$@"; }
