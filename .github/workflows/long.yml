name: Long tests and advisories
on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  parts:
    timeout-minutes: 5
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.parts.outputs.list }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: parts
        shell: bash
        run: |
          list=$(tests/run --long --list-parts | jq --raw-input . | jq --slurp --compact-output .)
          echo "list=$list" >> "$GITHUB_OUTPUT"
  long:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.list) }}
    timeout-minutes: 150
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - env:
          PART: ${{ matrix.part }}
        # All shards divide the same seeds, and a rerun repeats them.
        run: |
          .github/run-in-debian env "SIM_OFFSET=$((GITHUB_RUN_ID % 900000000))" \
            .ci/run --long --part "$PART"
  advisories:
    timeout-minutes: 30
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: cargo install --locked cargo-deny@0.19.0
      - run: cargo deny --locked check --config tests/crate/deny.toml advisories
