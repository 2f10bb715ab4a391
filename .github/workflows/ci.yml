name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: swift:6.3.1-bookworm
      # The tests make namespaces, control groups and containers. Overlays don't stack, so those need a volume.
      options: --privileged --init --shm-size 4g --volume /tmp
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
        with:
          # Some tests read released versions from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD" && .ci/run

  packages:
    if: github.ref_type == 'tag'
    needs: test
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update -q && apt-get install -qy make git
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD" && make deb
      - name: The tag is the program's version
        run: test "$GITHUB_REF_NAME" = "v$(.build/release/selvage --version)"
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: .build/deb/*.deb
          include-hidden-files: true
          if-no-files-found: error
