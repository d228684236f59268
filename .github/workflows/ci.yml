# The gate for each change, and the full tier each night. actionlint checks this file, but it has not run on a forge yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * *"
  # The full tier before a release.
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  TIER: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--full' || '' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 60 || 240 }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: rustup update stable
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      # Vault comes from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      # Compiled dependencies, for the tests and for the lints. Only the gate on main renews them.
      - uses: Swatinem/rust-cache@v2
        with:
          workspaces: |
            . -> target
            . -> target/lints
          save-if: ${{ github.event_name == 'push' }}
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/pip
            ~/.npm
            ~/go/pkg/mod
          key: tools-${{ hashFiles('.ci/install', '**/go.sum', '**/package-lock.json', '**/requirements.txt') }}
      # As root, so that the tests with network namespaces and mounts run.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run ${TIER:+"$TIER"}
      - name: Let the caches read what root has written
        run: sudo chown -R "$USER" target "$HOME/.cargo" "$HOME/.cache" "$HOME/.npm" "$HOME/go"

  # The RPC library, its examples and the demonstration. The server's tests run only on Linux.
  platforms:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup update stable
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.event_name == 'push' }}
      - run: cargo test --locked -p proconsul-demo
      - run: cargo test --locked -p proconsul-rpc --examples
        env:
          # The examples use TLS, whose assembly would need NASM on Windows.
          AWS_LC_SYS_PREBUILT_NASM: "1"
