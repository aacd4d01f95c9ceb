name: CI

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # All that .ci/run checks, and the long runs that it leaves out. The suites of a job share one build.
        include:
          - { name: lint, suites: format lint docs test-ci rustdoc }
          - { name: test, suites: test test-models quickstart compare-core import-core }
          - { name: bridge, suites: test-bridge }
          - { name: slow, suites: test-slow }
          - { name: simulation, suites: test-sim }
          - { name: kubernetes, suites: kubernetes-core }
    steps:
      - uses: actions/checkout@v5
        with:
          # Upgrade tests build the releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/tools
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.name }}
          workspaces: |
            .
            operator/bridge
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - name: Cache the Kubernetes programs
        if: matrix.name == 'kubernetes'
        uses: actions/cache@v4
        with:
          path: ~/.cache/weir/kubernetes
          key: kubernetes-${{ hashFiles('e2e/kubernetes/tools/**') }}
      # As root: suites install packages and create network namespaces. Git must then trust the runner's checkout.
      - name: Run the suites
        env:
          SUITES: ${{ matrix.suites }}
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          read -ra suites <<<"$SUITES"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" bash .ci/full "${suites[@]}"
      - name: Let the runner prune and save what root has built
        run: sudo chown --recursive --no-dereference "$(id -u):$(id -g)" "$HOME" "$GITHUB_WORKSPACE"
