name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: WEIR_SEED of a run to repeat. Empty for a new one.
        required: false

permissions:
  contents: read

concurrency:
  group: scheduled-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      suites: ${{ steps.plan.outputs.suites }}
      seed: ${{ steps.plan.outputs.seed }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: List the suites and draw a seed
        id: plan
        env:
          SEED: ${{ inputs.seed }}
        run: |
          suites=$(bash .ci/full --list | grep -vx arm64 | jq --raw-input . | jq --slurp --compact-output .)
          seed=${SEED:-$(shuf --input-range 1000000-999999999 --head-count 1)}
          printf '%s\n' "suites=$suites" "seed=$seed" | tee --append "$GITHUB_OUTPUT"
          echo "To repeat a suite: WEIR_SEED=$seed .ci/full SUITE" >>"$GITHUB_STEP_SUMMARY"

  suite:
    name: ${{ matrix.suite }}
    needs: plan
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.plan.outputs.suites) }}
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
      # As root: suites install packages and create network namespaces. Git must then trust the runner's checkout.
      - name: Run the suite
        env:
          SUITE: ${{ matrix.suite }}
          WEIR_SEED: ${{ needs.plan.outputs.seed }}
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/full "$SUITE"
      - uses: actions/upload-artifact@v4
        if: always() && matrix.suite == 'soak'
        with:
          name: soak
          path: target/soak

  # On Debian, whose packages release/cross-tools installs.
  arm64:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # As in release.yml.
      options: --init --privileged
    timeout-minutes: 240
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
      - run: bash .ci/full arm64

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: release/lint --advisories
