#!/usr/bin/env bash
# Runs cells of the fault matrix, all of them unless VIVACE_MATRIX says which, and puts the results into its page.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh
scripts/service-tools.sh
cargo build --workspace --bins --tests
VIVACE_MATRIX="${VIVACE_MATRIX:-all}" VIVACE_MATRIX_PAGE="$PWD/bench/reports/fault-matrix.md" \
    cargo test --workspace --test services -- --ignored --nocapture matrix::
