name: Tools
description: Installs the compilers and runtimes that the suites need on a hosted Ubuntu runner.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version-file: e2e/kubernetes/tools/go.mod
        cache-dependency-path: e2e/kubernetes/tools/go.sum
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - name: Install the oldest supported Rust
      shell: bash
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
        rustup default "$version"
    # The runner's default, GCC 13, does not know -std=c23.
    - name: Select the runner's newest GCC
      shell: bash
      run: sudo update-alternatives --install /usr/bin/cc cc /usr/bin/gcc-14 100
