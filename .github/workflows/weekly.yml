# Looks for faults that no change of ours has caused or shown: new advisories, and new inputs and seeds.
name: Weekly

on:
  schedule:
    - cron: '43 3 * * 3'
  workflow_dispatch:

permissions:
  contents: read

env:
  RUST_VERSION: '1.100'

jobs:
  search:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: Advisories
            command: |
              cargo install --locked cargo-deny
              cargo deny --workspace check advisories
          - name: Fuzz targets
            command: |
              sudo apt-get update
              sudo apt-get install -y --no-install-recommends libclang-rt-dev
              scripts/fuzz-targets
          - name: Fuzz tests
            command: scripts/fuzz
          - name: Stress tests
            command: BARNABAS_STRESS_SEEDS=2000 cargo test --profile seeds --package barnabas-os stress_
          - name: Sanitizers
            command: |
              rustup component add rust-src
              BARNABAS_STRESS_SEEDS=200 scripts/sanitize address
              BARNABAS_STRESS_SEEDS=200 scripts/sanitize thread
          - name: Miri
            command: |
              rustup toolchain install nightly --profile minimal --component miri,rust-src
              scripts/miri
          - name: New seeds of clusters
            command: scripts/cluster-seeds 5000 "$((GITHUB_RUN_NUMBER * 5000))"
          - name: New seeds of crashes
            command: scripts/crash-seeds 5000 "$((GITHUB_RUN_NUMBER * 5000))"
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install "$RUST_VERSION" --profile minimal
          rustup default "$RUST_VERSION"
      - run: ${{ matrix.command }}
      - name: Keep the inputs that have failed
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: |
            target/fuzz
            !target/fuzz/*/corpus
          if-no-files-found: ignore
