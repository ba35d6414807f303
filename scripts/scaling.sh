#!/usr/bin/env bash
# Lets ingesters come and go under load with the settings that Vivace has by itself, and puts the figures into their page.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh
scripts/service-tools.sh
cargo build --workspace --bins --tests
VIVACE_SCALING=long VIVACE_SCALING_PAGE="$PWD/bench/reports/scaling.md" \
    cargo test --workspace --test services -- --ignored --nocapture scaling::
