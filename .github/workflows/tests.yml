name: Tests

on:
  push:
    branches: ['**']
  pull_request:
  schedule:
    - cron: '17 2 * * 0'
  workflow_dispatch:
  # packages.yml calls this workflow for a tag.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  # Each release of Rust has new lints, so the version is fixed.
  RUST_VERSION: '1.100'

jobs:
  linux:
    name: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 'First and second tier' || 'Release tier' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    env:
      TEST_COMMAND: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && '.ci/run' || 'scripts/test release' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - name: Keep the tools and the built dependencies
        uses: actions/cache@v4
        with:
          path: ${{ runner.temp }}/cache
          key: >-
            ${{ env.TEST_COMMAND }} ${{ env.RUST_VERSION }}
            ${{ hashFiles('.ci/Dockerfile', 'Cargo.*', 'scripts/install-test-tools', 'scripts/stock-tools/*', '**/go.sum', '**/*.go',
            '**/package-lock.json', '**/pom.xml', '**/requirements.txt') }}
      - name: Run the tests as root on Debian 12
        run: CACHE_DIRECTORY="$RUNNER_TEMP/cache" .ci/in-container bash -c "$TEST_COMMAND"

  docs:
    name: The documentation of the Rust code
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install "$RUST_VERSION" --profile minimal
          rustup default "$RUST_VERSION"
      - run: scripts/lint docs

  macos:
    name: A first record on macOS
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust and the tools of the smoke test
        run: |
          rustup toolchain install "$RUST_VERSION" --profile minimal
          rustup default "$RUST_VERSION"
          brew install bash kcat openssl@3
          echo "$(brew --prefix openssl@3)/bin" >>"$GITHUB_PATH"
      - uses: ./.github/actions/toolchains
      - run: cargo build --locked
      - run: scripts/smoke-test target/debug/barnabas
      - name: Build the packages with the bash and the tools of macOS
        run: /bin/bash scripts/package --binary target/debug/barnabas --only tarball,wheel,npm,jar
      - name: Test the portable system calls
        run: 'cargo test --locked --package barnabas-os system::'
