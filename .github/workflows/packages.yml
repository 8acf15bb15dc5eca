# Turns a tag into a release with all packages, and an image in the container registry of this repository.
name: Packages

on:
  push:
    # A single star matches no slash, and so none of the tags that a release adds for Go and Maven.
    tags: ['*']

permissions:
  contents: read

env:
  RUST_VERSION: '1.100'

jobs:
  tag:
    name: The tag is the version
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: scripts/release check "$GITHUB_REF_NAME"

  tests:
    name: Tests
    needs: tag
    uses: ./.github/workflows/tests.yml

  build:
    name: Binary for ${{ matrix.platform }}
    needs: tag
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: linux-aarch64, runner: ubuntu-24.04-arm }
          - { platform: darwin-arm64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install "$RUST_VERSION" --profile minimal --component llvm-tools
          rustup default "$RUST_VERSION"
      # This also updates the C library, because the archive may lack the source of an older version.
      - name: Install the programs of the image and kcat
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends busybox-static bash-static ca-certificates libc6-dev kcat
      - name: Install the tools of the smoke test
        if: runner.os == 'macOS'
        run: |
          brew install bash kcat openssl@3
          echo "$(brew --prefix openssl@3)/bin" >>"$GITHUB_PATH"
      - name: Build and try the binary
        run: |
          binary=$(scripts/static-binary ${{ runner.os == 'Linux' && '--profile-guided' || '' }})
          scripts/smoke-test "$binary"
          echo "BINARY=$binary" >>"$GITHUB_ENV"
      # .ci/in-container installs tools for x86-64.
      - name: Test the static binary, its image and its packages
        if: matrix.platform == 'linux-x86_64'
        run: .ci/in-container env BARNABAS_BIN="${BINARY#"$PWD"/}" scripts/test release shipped
      - run: scripts/release stage "$BINARY" target/stage
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.platform }}
          path: target/stage
          if-no-files-found: error

  collect:
    name: Packages with all binaries
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v4
        with:
          pattern: '{linux,darwin}-*'
          path: target/stages
      - run: scripts/release collect "$GITHUB_REF_NAME" target/stages target/releases
      - uses: actions/upload-artifact@v4
        with:
          name: releases
          path: target/releases
          if-no-files-found: error

  try:
    name: Installation on ${{ matrix.runner }}
    needs: collect
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The runners have Gradle in their PATH.
      - uses: ./.github/actions/toolchains
      - uses: actions/download-artifact@v4
        with:
          name: releases
          path: target/releases
      - run: scripts/try-packages "$GITHUB_REF_NAME" target/releases

  # Only this job may write, and it runs no code of a dependency.
  release:
    name: Release and image
    needs: [tests, try]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: releases
          path: target/releases
      - run: scripts/release publish "$GITHUB_REF_NAME" target/releases
        env:
          CONTAINER_REGISTRY: ghcr.io
          GH_TOKEN: ${{ github.token }}
