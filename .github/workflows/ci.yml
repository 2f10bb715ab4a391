name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

env:
  SELVAGE_WARNINGS: errors
  PYTEST_ADDOPTS: --fail-on-skip

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: .build
          key: build-6.3.1-${{ hashFiles('Package.swift') }}
      - run: make tests
      - run: make BUILT=1 dist image
      # An archive keeps the files' modes. The test of the release files reads the dependencies' versions and licenses.
      - run: >-
          tar -chf binaries.tar --exclude=.git .build/release/selvage .build/release/selvage-sim .build/release/selvagePackageTests.xctest
          .build/static .build/image/selvage.tar Package.resolved .build/checkouts
      - uses: actions/upload-artifact@v4
        with:
          name: binaries
          path: binaries.tar
          retention-days: 3

  kernel:
    uses: ./.github/workflows/kernel.yml

  test:
    name: ${{ matrix.name }}
    needs: [build, kernel]
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: quick, make: test }
          - { name: system-1, make: test-system SHARD=1/4 }
          - { name: system-2, make: test-system SHARD=2/4 }
          - { name: system-3, make: test-system SHARD=3/4 }
          - { name: system-4, make: test-system SHARD=4/4 }
          # Only the complete kernel has conntrack zones, and so the fast path that real hosts use.
          - { name: parity-kernel, make: "parity DATAPATH=kernel SELVAGE_KERNEL=/opt/kernel ONLY='test_round[0]'" }
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: swift:6.3.1-bookworm
      # The tests make namespaces, control groups and containers. Overlays don't stack, so those need a volume.
      options: --privileged --init --shm-size 10g --volume /tmp
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
        with:
          # Some tests read released versions from the history.
          fetch-depth: 0
      - uses: actions/download-artifact@v4
        with:
          name: binaries
      - uses: actions/cache@v4
        with:
          path: .build/pypi
          key: pypi-${{ matrix.name }}-${{ hashFiles('.ci/lint-scripts', 'Tests/System/Console/run') }}
      - run: git config --global --add safe.directory "$PWD" && tar -xf binaries.tar && rm binaries.tar
      - if: startsWith(matrix.name, 'system')
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - if: matrix.name == 'parity-kernel'
        uses: actions/download-artifact@v4
        with:
          name: kernel
          path: /opt/kernel
      - if: matrix.name == 'parity-kernel'
        run: tar -xf /opt/kernel/kernel.tar -C /opt/kernel
      - name: Allow user namespaces without root, which Ubuntu's kernel restricts
        run: echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
      - run: make BUILT=1 ${{ matrix.make }}
      - name: Upload JUnit reports, and the logs of failed tests
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ matrix.name }}
          path: .build/test-results
          include-hidden-files: true

  fuzzer:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: .build-fuzz
          key: fuzzer-6.3.1-${{ hashFiles('Package.swift') }}
      - run: make fuzzer

  packages:
    if: github.ref_type == 'tag'
    needs: [test, fuzzer]
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    container:
      image: swift:6.3.1-bookworm
      options: --privileged --init
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD" && make dist image
      - name: The tag is the program's version
        run: test "$GITHUB_REF_NAME" = "v$(.build/release/selvage --version)"
      - name: The static binary runs a lab
        run: .build/static/selvage lab up cluster-examples/encrypted.yaml && .build/static/selvage lab down
      - run: cp .build/image/selvage.tar ".build/dist/selvage-${GITHUB_REF_NAME#v}-image-$(dpkg --print-architecture).tar"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: .build/dist
          include-hidden-files: true
          if-no-files-found: error

  release:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
      - name: Merge both architectures
        # Both have the Neutron driver's package and a SHA256SUMS.
        run: |
          mkdir files
          for directory in packages-*; do cp "$directory"/* files/; done
          cd files
          sha256sum -- *selvage* >SHA256SUMS
      - name: Attach the files to the tag's release
        run: |
          gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md."
          gh release upload "$GITHUB_REF_NAME" files/* --clobber
      - name: Push the image and the chart to the owner's registry
        env:
          REGISTRY: ${{ vars.REGISTRY }}
        run: |
          : "${REGISTRY:?set the repository variable REGISTRY to the host name of the container registry}"
          podman login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          Packaging/push-release "$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}" "${GITHUB_REF_NAME#v}" files/selvage-*-image-*.tar
