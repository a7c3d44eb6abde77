name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:
    inputs:
      parts:
        description: Parts of .ci/full, separated by spaces
        required: true
        default: features msrv dependencies

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'workflow_dispatch' && 360 || 90 }}
    # The scripts install their tools only as root on Debian.
    container:
      # The version is fixed because the lints change with it.
      image: rust:1.95-trixie
      # The fault tests create network namespaces and mount file systems.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the latest release.
          fetch-depth: 0
          persist-credentials: false
      # The checkout belongs to the runner's user, so git would refuse it as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # It keeps the downloads and the compiled dependencies.
      - uses: Swatinem/rust-cache@v2
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - if: github.event_name == 'schedule'
        run: .ci/full newest
      - if: github.event_name == 'workflow_dispatch'
        shell: bash
        env:
          PARTS: ${{ inputs.parts }}
        run: read -ra parts <<<"$PARTS" && .ci/full "${parts[@]}"
