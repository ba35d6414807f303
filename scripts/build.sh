#!/usr/bin/env bash
# `cargo build` for `make run` and `make test`. With huge pages, the compiler needs a twentieth less CPU time.
# Usage: scripts/build.sh [ARGUMENT OF CARGO BUILD...]
set -euo pipefail

if [ -e /sys/kernel/mm/transparent_hugepage ]; then
    export MALLOC_CONF=thp:always,metadata_thp:always
fi
exec cargo build --locked "$@"
