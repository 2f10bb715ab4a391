# Provides the complete guest kernel as the artifact `kernel`, for DATAPATH=kernel. It is built only if the cache lacks it.
name: Guest kernel

on:
  workflow_call:

permissions:
  contents: read

jobs:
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
