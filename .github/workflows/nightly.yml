# What takes too long for each change, or depends on the day.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - run: scripts/check-tools.sh
      - name: Known vulnerabilities, yanked and unmaintained crates
        run: .tools/check/bin/cargo-deny --locked check advisories

  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        target: [check, nightly, simulate, matrix, drill, upgrades]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # `make upgrades` builds an earlier commit
      - uses: actions/setup-node@v4 # for the web page
        with:
          node-version: 22
      - uses: Swatinem/rust-cache@v2
      - run: make ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        if: always() && (matrix.target == 'matrix' || matrix.target == 'drill')
        with:
          name: ${{ matrix.target }}
          path: docs/*${{ matrix.target }}.md
