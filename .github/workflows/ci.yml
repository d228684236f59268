# Calls `.ci/run`, which installs the tools and has all steps. actionlint checks this file, but it has not run on a forge yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # A new stable Rust can bring new lints.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      # Without micromamba, the tests with Vault would be skipped.
      - uses: mamba-org/setup-micromamba@v2
      # As root, so that the tests with network namespaces and mounts run.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run
