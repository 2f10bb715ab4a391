# Runs `make test-all` in shards: every test at full depth, including the upgrades from each release.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: Seed of an earlier run, to repeat it
        required: false

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    outputs:
      seed: ${{ steps.plan.outputs.seed }}
      releases: ${{ steps.plan.outputs.releases }}
    steps:
      - uses: actions/checkout@v4
      - id: plan
        env:
          SEED: ${{ inputs.seed }}
        run: |
          {
            echo "seed=${SEED:-$(date +%s)0000}"
            echo "releases=$(grep -v '^#' RELEASES | jq -Rnc '[inputs | split(" ")[0]]')"
          } | tee -a "$GITHUB_OUTPUT"

  release:
    name: build ${{ matrix.version }}
    needs: plan
    strategy:
      matrix:
        version: ${{ fromJSON(needs.plan.outputs.releases) }}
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
          key: release-6.3.1-${{ matrix.version }}
      - if: steps.cache.outputs.cache-hit != 'true'
        env:
          VERSION: ${{ matrix.version }}
        run: |
          git config --global --add safe.directory '*'
          make setup-build
          binary=$(Tests/System/Cluster/build-release "$VERSION")
          install -D "$binary" "releases/selvage-$VERSION"
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.version }}
          path: releases
          retention-days: 3

  kernel:
    name: build the guest kernel
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
      - id: cache
        uses: actions/cache@v4
        with:
          path: kernel.tar
          key: kernel-${{ hashFiles('Tests/System/Kernel/complete*') }}
      - if: steps.cache.outputs.cache-hit != 'true'
        # An archive keeps the files' modes.
        run: |
          make setup-complete-kernel
          kernel=$(Tests/System/Kernel/complete-kernel)
          tar -cf kernel.tar -C "$kernel" .
      - uses: actions/upload-artifact@v4
        with:
          name: kernel
          path: kernel.tar
          retention-days: 3

  test:
    name: shard ${{ matrix.shard }}
    needs: [plan, release, kernel]
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: swift:6.3.1-bookworm
      # The tests make namespaces, control groups and containers. Overlays don't stack, so those need a volume.
      options: --privileged --init --shm-size 10g --volume /tmp
    env:
      PYTEST_ADDOPTS: --fail-on-skip
      SELVAGE_SEED: ${{ needs.plan.outputs.seed }}
      SELVAGE_RELEASES: /opt/releases
      SELVAGE_KERNEL: /opt/kernel
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
        with:
          # Some tests read released versions from the history.
          fetch-depth: 0
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: /opt/releases
      - uses: actions/download-artifact@v4
        with:
          name: kernel
          path: /opt/kernel
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: |
          git config --global --add safe.directory "$PWD"
          chmod +x "$SELVAGE_RELEASES"/*
          tar -xf "$SELVAGE_KERNEL/kernel.tar" -C "$SELVAGE_KERNEL"
      - name: Allow user namespaces without root, which Ubuntu's kernel restricts
        run: echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
      # Each shard compiles, because some suites link or build the sources again. Debian has no Terraform to test with.
      - run: make test-all SHARD=${{ matrix.shard }}/${{ strategy.job-total }} ONLY='not terraform'
      - name: Upload JUnit reports, and the logs of failed tests
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ matrix.shard }}
          path: .build/test-results
          include-hidden-files: true
