# Turns a tag into a release with all packages, and an image in the container registry of this repository.
name: Packages

on:
  push:
    tags: ['**']

permissions:
  contents: read

env:
  RUST_VERSION: '1.95'

jobs:
  build:
    name: Packages and image for ${{ matrix.architecture }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust, the programs of the image, kcat and Maven
        run: |
          rustup toolchain install "$RUST_VERSION" --profile minimal --component llvm-tools
          rustup default "$RUST_VERSION"
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends busybox-static bash-static ca-certificates kcat maven
      - name: Build and try the static binary
        run: |
          binary=$(scripts/static-binary --profile-guided)
          scripts/smoke-test "$binary"
          echo "BINARY=$binary" >>"$GITHUB_ENV"
      # .ci/in-container installs tools for x86-64.
      - name: Test the static binary, its image and its packages
        if: matrix.architecture == 'amd64'
        run: .ci/in-container env BARNABAS_BIN="${BINARY#"$PWD"/}" scripts/test release shipped
      - run: scripts/package --binary "$BINARY" --output target/packages --only deb,tarball,wheel,npm,jar,symbols
      - name: Build the image, as a file for `docker load`
        shell: bash
        run: |
          version=$("$BINARY" --version | cut -d' ' -f2)
          scripts/image --binary "$BINARY" --tag "barnabas:$version"
          docker save "barnabas:$version" | gzip >"target/packages/barnabas-$version-image-$(uname -m).tar.gz"
      - name: Compute the checksums
        working-directory: target/packages
        run: |
          # The name of an attached file cannot have the tilde of a Debian pre-release.
          for file in *~*; do [ ! -e "$file" ] || mv "$file" "${file//\~/-}"; done
          sha256sum barnabas* >SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: barnabas-${{ matrix.architecture }}
          path: target/packages
          if-no-files-found: error

  # Only this job may write, and it runs no code of a dependency.
  release:
    name: Release and image
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    defaults:
      run:
        shell: bash
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
      - name: Check the files and the tag
        run: |
          for directory in barnabas-*; do (cd "$directory" && sha256sum --check SHA256SUMS); done
          cat barnabas-*/SHA256SUMS >SHA256SUMS
          version=${GITHUB_REF_NAME#v}
          if ! grep -qF " barnabas-$version-image-" SHA256SUMS; then
            echo "::error::The tag must be the version in Cargo.toml, with or without a v."
            exit 1
          fi
          printf '%s\n' "VERSION=$version" "IMAGE=ghcr.io/${GH_REPO,,}:$version" >>"$GITHUB_ENV"
      - name: Push the image for both processors
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "barnabas-$architecture"/*-image-*.tar.gz
            docker tag "barnabas:$VERSION" "$IMAGE-$architecture"
            docker push "$IMAGE-$architecture"
          done
          docker buildx imagetools create --tag "$IMAGE" "$IMAGE"-{amd64,arm64}
      - name: Attach the packages
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" --clobber SHA256SUMS barnabas-*/barnabas*
          else
            [[ $VERSION != *-* ]] || options=(--prerelease)
            gh release create "$GITHUB_REF_NAME" --verify-tag "${options[@]}" --title "Barnabas $VERSION" \
              --notes "The container image is $IMAGE." SHA256SUMS barnabas-*/barnabas*
          fi
