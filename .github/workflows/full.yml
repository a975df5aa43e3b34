name: Full checks

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
  workflow_call: # A release requires these checks.

permissions:
  contents: read

env:
  CI: "true" # This lets .ci/packages install the missing Debian packages.

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: bash .ci/full --list | jq -Rnr '"parts=\([inputs])"' >>"$GITHUB_OUTPUT"

  container:
    name: ${{ matrix.part }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
        exclude: [{part: compose}, {part: hosts}, {part: release}]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: # ci.yml explains these options.
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory '*'
      - run: bash .ci/full ${{ matrix.part }}

  # These parts start containers themselves, so they run directly on the runner.
  runner:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [compose, hosts, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # The action saves the caches of the runner's user, and root has its own.
      # Git trusts the checkout, because SUDO_UID names its owner.
      - run: sudo env CI=true "PATH=$PATH" bash .ci/full ${{ matrix.part }}
