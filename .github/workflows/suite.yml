# Runs one long test target. The caller provides the artifact `kernel`, and `release-*` if the tests need released versions.
name: Long suite

on:
  workflow_call:
    inputs:
      name:
        description: Names the job's results
        required: true
        type: string
      make:
        description: The target and its variables
        required: true
        type: string
      seed:
        description: Replaces the fixed seed
        required: false
        type: string

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: swift:6.3.1-bookworm
      # The tests make namespaces, control groups and containers. Overlays don't stack, so those need a volume.
      options: --privileged --init --shm-size 10g --volume /tmp
    env:
      PYTEST_ADDOPTS: --fail-on-skip
      SELVAGE_SEED: ${{ inputs.seed }}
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
          [ ! -d "$SELVAGE_RELEASES" ] || chmod -R +x "$SELVAGE_RELEASES"
          tar -xf "$SELVAGE_KERNEL/kernel.tar" -C "$SELVAGE_KERNEL"
      - name: Allow user namespaces without root, which Ubuntu's kernel restricts
        run: echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
      # Each job compiles, because some suites link or build the sources again.
      - run: make ${{ inputs.make }}
      - name: Summarize the failures
        if: failure()
        # A summary may have 1 MB.
        run: |
          {
            echo '```'
            cat .build/test-results/*/failures.txt | head -c 900000
            echo '```'
          } >>"$GITHUB_STEP_SUMMARY"
      - name: Upload JUnit reports, and the logs of failed tests
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ inputs.name }}
          path: .build/test-results
          include-hidden-files: true
