name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  # Compiles third-party code, so it gets no permission to write.
  build:
    strategy:
      matrix:
        arch: [amd64, arm64]
    env:
      WEIR_ARCH: ${{ matrix.arch }}
    runs-on: ubuntu-24.04
    # The builder of images/Dockerfile. Its glibc, 2.36, is the oldest that the programs then run with.
    container:
      image: rust:1.100-bookworm
      # release/check waits until the API server's process is gone, so orphans must be reaped.
      # It also creates namespaces and mounts, which Docker denies by default.
      options: --init --privileged
    timeout-minutes: 240
    permissions:
      contents: read
    outputs:
      repository: ${{ steps.image.outputs.repository }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: e2e/kubernetes/tools/go.mod
          cache: false
      # Debian's Python is too old, and the builds of setup-python need a newer glibc. The version is that of .python-version.
      - uses: astral-sh/setup-uv@v7
        with:
          activate-environment: true
          enable-cache: false
      - name: Install tools
        run: apt-get update && apt-get install --yes --no-install-recommends busybox-static fish jq umoci zsh
      - run: release/cross-tools
      - name: Name the image
        id: image
        run: echo "repository=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # In an archive, because an artifact does not keep file modes.
      - name: Build the programs that the gate tests and the release ships
        if: matrix.arch == 'amd64'
        run: .ci/gate build && tar -cf target/gate.tar target/gate
      - uses: actions/upload-artifact@v4
        if: matrix.arch == 'amd64'
        with:
          name: programs
          path: target/gate.tar
          if-no-files-found: error
      - run: release/build dist
        env:
          PROGRAMS: ${{ matrix.arch == 'amd64' && 'target/gate/programs' || '' }}
          WEIR_IMAGE_REPOSITORY: ${{ steps.image.outputs.repository }}
          WEIR_TAG: ${{ github.ref_name }}
      - run: release/check dist
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.arch }}
          path: dist
          if-no-files-found: error

  gate:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          # Upgrade tests build the releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      # Suites fetch Mosquitto, SeaweedFS, Valkey and RabbitMQ with it.
      - name: Install micromamba
        run: |
          "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/conda" --override-channels --channel conda-forge micromamba
          sudo ln --symbolic "$RUNNER_TEMP/conda/bin/micromamba" /usr/local/bin/
      - uses: actions/download-artifact@v5
        with:
          name: programs
          path: target
      # As root: suites install packages and create network namespaces. Git must then trust the runner's checkout.
      - name: Run every suite
        run: |
          tar -xf target/gate.tar
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/gate run
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: gate
          overwrite: true
          path: |
            target/gate/report.json
            target/gate/logs

  publish:
    needs: [build, gate]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
      # The identity that cosign signs with.
      id-token: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: built
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # The runner has helm, jq and skopeo.
      - uses: sigstore/cosign-installer@v4.0.0
        with:
          cosign-release: v3.0.4
      # First, because install.yaml and the chart refer to the images.
      - name: Push and sign the images and the chart
        env:
          WEIR_IMAGE_REPOSITORY: ${{ needs.build.outputs.repository }}
          TOKEN: ${{ github.token }}
        run: |
          docker login --username "$GITHUB_ACTOR" --password-stdin "${WEIR_IMAGE_REPOSITORY%%/*}" <<<"$TOKEN"
          release/publish built/gate/report.json dist built/amd64 built/arm64
      - name: Publish the files
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes --prerelease="$PRERELEASE" dist/*
