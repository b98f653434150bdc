# The quick run on every pull request, all tests on main, and the long run with new seeds at night.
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
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    env:
      # The builds need more space than the runner's first disk has.
      XDG_CACHE_HOME: /mnt/cache
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrades build earlier releases, and the packages are also installed from the clone.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Make room for the cache
        run: sudo install -d -o "$USER" "$XDG_CACHE_HOME"
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            /mnt/cache/dtkv/rocksdb
            /mnt/cache/dtkv/target/*/.fingerprint
            /mnt/cache/dtkv/target/*/build
            /mnt/cache/dtkv/target/*/deps
          key: ${{ github.event_name == 'pull_request' && 'quick' || 'all' }}-${{ hashFiles('Cargo.*', 'rust-toolchain.toml', 'e2e/tools/*') }}
          restore-keys: all-
      - name: Quick run
        if: github.event_name == 'pull_request'
        run: e2e/test
      # The test cluster needs root.
      - name: All tests
        if: github.event_name == 'push'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - name: Long run
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash -c 'e2e/test --long && e2e/simulate --for 30m --keep-going'
      - name: Make the cache and the logs readable
        if: always()
        run: sudo chown -R "$USER" "$XDG_CACHE_HOME" ~/.cargo
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs
          path: /mnt/cache/dtkv/target/tmp/**/*.log
