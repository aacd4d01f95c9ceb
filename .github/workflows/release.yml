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
    runs-on: ubuntu-24.04
    # The builder of images/Dockerfile. Its glibc, 2.36, is the oldest that the programs then run with.
    container:
      image: rust:1.95-bookworm
      # release/check waits until the API server's process is gone, so orphans must be reaped.
      options: --init
    timeout-minutes: 120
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
      - name: Install tools
        run: apt-get update && apt-get install --yes --no-install-recommends busybox-static fish jq umoci zsh
      - name: Name the image
        id: image
        run: echo "repository=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
      - run: release/build dist
        env:
          WEIR_IMAGE_REPOSITORY: ${{ steps.image.outputs.repository }}
          WEIR_TAG: ${{ github.ref_name }}
      - run: release/check dist
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
          path: dist
      - name: Verify the checksums
        run: sha256sum --check --strict SHA256SUMS
        working-directory: dist
      # First, because install.yaml and the chart refer to them.
      - name: Push the images
        env:
          REPOSITORY: ${{ needs.build.outputs.repository }}
          TOKEN: ${{ github.token }}
        run: |
          archives=(dist/weir-*-image-*.tar)
          skopeo login --username "$GITHUB_ACTOR" --password-stdin "${REPOSITORY%%/*}" <<<"$TOKEN"
          skopeo copy "oci-archive:${archives[0]}" "docker://$REPOSITORY:${GITHUB_REF_NAME#v}"
          archives=(dist/weir-*-nats-*.tar)
          skopeo copy "oci-archive:${archives[0]}" "docker://$REPOSITORY:${GITHUB_REF_NAME#v}-nats"
          archives=(dist/weir-*-bridge-*.tar)
          skopeo copy "oci-archive:${archives[0]}" "docker://$REPOSITORY-bridge:${GITHUB_REF_NAME#v}"
      - name: Publish the files
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes --prerelease="$PRERELEASE" dist/*
