# Searches for defects with a new seed. It can meet known ones, so a failure is a finding to read, and blocks nothing.
# A failed job's summary has the shrunk scripts, and the commands that repeat the failures.
name: New seeds

on:
  schedule:
    - cron: "17 13 * * *"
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
    steps:
      - id: plan
        env:
          SEED: ${{ inputs.seed }}
        run: echo "seed=${SEED:-$(date +%s)0000}" | tee -a "$GITHUB_OUTPUT"

  kernel:
    uses: ./.github/workflows/kernel.yml

  search:
    name: shard ${{ matrix.shard }}
    needs: [plan, kernel]
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6]
    uses: ./.github/workflows/suite.yml
    with:
      name: shard-${{ matrix.shard }}
      make: new-seeds SHARD=${{ matrix.shard }}/6
      seed: ${{ needs.plan.outputs.seed }}
