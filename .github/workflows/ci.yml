name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

env:
  CI: "true" # This lets .ci/packages install the missing Debian packages.

jobs:
  checks:
    name: run
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests use Debian 12's packages. They need privileges for network namespaces and kernel keyrings, and an init
    # process that reaps the nodes that they kill. Simulated nodes keep their data in /dev/shm, by default 64 MB.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The linter and the upgrade tests need the commits of earlier releases.
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory '*' # --global would miss programs with another HOME.
      - run: bash .ci/run

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: golang/govulncheck-action@v1
        with:
          go-version-input: "1.27"
          check-latest: true # Older patch releases have known vulnerabilities in the standard library.
