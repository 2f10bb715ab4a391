# Runs `make test-all` in shards, and the suites that it omits. The seeds are fixed, so a failure is a regression.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    name: build ${{ matrix.name }}
    strategy:
      matrix:
        # Without a version, build-release takes the last one. 0.6.0 plays a peer that is too old.
        include:
          - { name: last, version: "" }
          - { name: old, version: 0.6.0 }
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - id: cache
        uses: actions/cache@v4
        with:
          path: releases
          key: release-6.3.1-${{ matrix.name }}-${{ hashFiles('RELEASES') }}
      - if: steps.cache.outputs.cache-hit != 'true'
        env:
          VERSION: ${{ matrix.version }}
        run: |
          git config --global --add safe.directory '*'
          make setup-build
          binary=$(Tests/System/Cluster/build-release "$VERSION")
          install -D "$binary" "releases/selvage-$("$binary" --version)"
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.name }}
          path: releases
          retention-days: 3

  kernel:
    uses: ./.github/workflows/kernel.yml

  test-all:
    name: shard ${{ matrix.shard }}
    needs: [release, kernel]
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    uses: ./.github/workflows/suite.yml
    with:
      name: shard-${{ matrix.shard }}
      # Debian has no Terraform to test with.
      make: test-all SHARD=${{ matrix.shard }}/12 ONLY='not terraform'

  others:
    name: ${{ matrix.name }}
    needs: [release, kernel]
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: timing, make: timing }
          - { name: examples-kernel, make: examples DATAPATH=kernel }
          - { name: kubernetes-kernel, make: kubernetes DATAPATH=kernel }
    uses: ./.github/workflows/suite.yml
    with:
      name: ${{ matrix.name }}
      make: ${{ matrix.make }}
