# The quick run on every pull request, e2e/test --all on main, and at night all parts of the long run and new seeds.
name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    if: github.event_name == 'pull_request' || github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env: &environment
      # The builds need more space than the runner's first disk has.
      XDG_CACHE_HOME: /mnt/cache
    steps:
      - &checkout
        uses: actions/checkout@v4
        with:
          # The upgrades build earlier releases, and the packages are also installed from the clone.
          fetch-depth: 0
          persist-credentials: false
      - &micromamba
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - &toolchains
        name: Install Node.js, Python and Java
        run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/toolchains" --channel conda-forge nodejs=26 python=3.15 openjdk=25 maven=3.10
          printf '%s\n' "$RUNNER_TEMP"/toolchains/{bin,lib/jvm/bin} >>"$GITHUB_PATH"
          echo "JAVA_HOME=$RUNNER_TEMP/toolchains/lib/jvm" >>"$GITHUB_ENV"
      - &cache-directory
        name: Create the directory of the cache
        run: sudo install -d -o "$USER" "$XDG_CACHE_HOME"
      - uses: actions/cache@v4
        with: &cache
          path: |
            ~/.cargo/registry
            /mnt/cache/dtkv/rocksdb
            /mnt/cache/dtkv/target/*/build
          key: ${{ github.event_name == 'pull_request' && 'quick' || 'all' }}-${{ hashFiles('Cargo.*', 'rust-toolchain.toml', 'e2e/tools/*') }}
          restore-keys: all-
      - name: Quick run
        if: github.event_name == 'pull_request'
        run: e2e/test
      # The test cluster needs root.
      - name: Full run
        if: github.event_name == 'push'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - &make-readable
        name: Make the cache and the logs readable
        if: always()
        run: sudo chown -R "$USER" "$XDG_CACHE_HOME" ~/.cargo
      - &upload-logs
        uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs-${{ strategy.job-index }}
          path: /mnt/cache/dtkv/target/tmp/**/*.log

  # Asks e2e/test for the parts, so that a new one cannot be forgotten here.
  parts:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      commands: ${{ steps.list.outputs.commands }}
    steps:
      - *checkout
      - id: list
        shell: bash
        run: |
          commands=$(e2e/test --parts | awk '{ print "e2e/test --long " $1 }' | jq --raw-input . | jq --slurp --compact-output .)
          echo "commands=$commands" >>"$GITHUB_OUTPUT"

  night:
    needs: parts
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    # A part takes an hour at most, but its builds come on top.
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.parts.outputs.commands) }}
        include:
          - command: e2e/simulate --for 30m --keep-going
          - command: e2e/simulate --for 30m --load light --mix --keep-going
          - command: e2e/simulate --for 30m --with rebalancing --keep-going
    env: *environment
    steps:
      - *checkout
      - *micromamba
      - *toolchains
      - *cache-directory
      # Only the runs on main save the cache. Each part builds something else, and the first to end would fill it.
      - uses: actions/cache/restore@v4
        with: *cache
      - name: Run
        env:
          COMMAND: ${{ matrix.command }}
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash -c "$COMMAND"
      - *make-readable
      - *upload-logs
