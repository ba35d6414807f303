#!/usr/bin/env bash
# Runs the faults between three zones, all of them unless VIVACE_ZONES says which, and puts the results into their page.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh
scripts/service-tools.sh
cargo build --workspace --bins --tests --locked
VIVACE_ZONES="${VIVACE_ZONES:-all}" VIVACE_ZONES_PAGE="$PWD/bench/reports/zones.md" \
    cargo test --workspace --test services -- --ignored --nocapture zones::
