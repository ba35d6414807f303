#!/bin/sh
# As RUSTC_WORKSPACE_WRAPPER, lets clippy compile our crates: one build gives the programs and the lints.
set -eu

exec "$(dirname "$0")/compile-tests.sh" clippy-driver "$@" -D warnings
