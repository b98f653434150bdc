# shellcheck shell=bash disable=SC2154 # `results` is from steps.sh
# Finds the files that differ from a commit, for `e2e/test --changed`. Source this file after steps.sh.

# The commit at which this branch has left main. On main itself, that leaves the commits that are not pushed.
default_base() {
  local branch
  for branch in 'main@{upstream}' origin/main main; do
    git merge-base HEAD "$branch" 2>/dev/null && return
  done
  echo HEAD
}

# Each path ends with a zero byte. A file that was moved affects the tests at both of its places.
changed_paths() {
  git diff --name-only --no-renames --relative -z "$1" -- &&
    git ls-files --others --exclude-standard -z
}

# The argument is a commit, or empty for the default. Writes the files `changes`, `needs` and `selection` in $results,
# or ends the script if nothing differs.
select_by_changes() {
  local name=$1 base
  git rev-parse --git-dir >/dev/null || refuse "--changed needs git, and a clone" "run e2e/test --all"
  name=${name:-$(default_base)}
  base=$(git rev-parse --quiet --verify --short "$name^{commit}") ||
    refuse "this clone has no commit '$name'" "name a commit, branch or tag, like HEAD~3 or origin/main"
  changed_paths "$base" >"$results/changes"
  if [ ! -s "$results/changes" ]; then
    echo "No file differs from $base, so no test has run. Name an earlier commit, or run e2e/test --all."
    leave
  fi
  prepare_cargo
  build_quickly --bin dtkv-run-tests || refuse "the test runner could not be built" "see the messages above"
  echo "Files that differ from $base: $(tr -cd '\0' <"$results/changes" | wc -c)" >"$results/selection"
  run_tests --changes "$results/changes" --needs "$results/needs" >>"$results/selection"
  show_selection
}

show_selection() {
  say "selection"
  cat "$results/selection"
}
