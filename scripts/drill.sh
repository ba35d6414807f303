#!/usr/bin/env bash
# Stops each stage and each dependency under the eyes of Prometheus, and puts the alerts that fire into their page.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh
scripts/service-tools.sh
cargo build --workspace --bins --tests
VIVACE_DRILL_PAGE="$PWD/bench/reports/drill.md" cargo test --workspace --test services -- --ignored --nocapture drill::
