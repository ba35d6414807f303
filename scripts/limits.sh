#!/usr/bin/env bash
# Runs every stage in a control group of its size through the loads of bench/reports/limits.md, all of them unless VIVACE_LIMITS says
# which, and puts the figures into that page, bench/reports/throughput.md and bench/reports/store-requests.md. Measures a build as in the container
# image, or the binary that VIVACE_TEST_BINARY names. Needs the right to make control groups: root, or sudo without a password.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh
scripts/service-tools.sh
cargo build --workspace --bins --tests
if [ -z "${VIVACE_TEST_BINARY:-}" ]; then
    cargo build --release --locked --package vivace
    # The stages run in folders of their own.
    VIVACE_TEST_BINARY="$(realpath "${CARGO_TARGET_DIR:-target}/release/vivace")"
fi
export VIVACE_TEST_BINARY
VIVACE_LIMITS="${VIVACE_LIMITS:-long}" VIVACE_LIMITS_PAGES="$PWD/bench/reports" \
    cargo test --workspace --test services -- --ignored --nocapture limits::
