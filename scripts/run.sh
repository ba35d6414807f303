#!/usr/bin/env bash
# `make run` and `make demo`: says how long the first build takes, builds Vivace and starts it.
# Usage: scripts/run.sh [ARGUMENT OF VIVACE...]
set -euo pipefail
cd "$(dirname "$0")/.."

target="${CARGO_TARGET_DIR:-target}"
if [ ! -e "$target/debug/vivace" ]; then
    # On fast cores: the work of packaging/README.md#what-it-takes, and an estimate of the longest chain of crates.
    work_minutes=24 chain_minutes=4
    cores="$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)"
    minutes=$((work_minutes / cores > chain_minutes ? work_minutes / cores : chain_minutes))
    echo "The first build takes $minutes to $((2 * minutes)) minutes on this $cores-core machine. Later starts take seconds." >&2
fi
scripts/setup.sh
scripts/build.sh
exec "$target/debug/vivace" "$@"
