#!/bin/sh
# As RUSTC_WORKSPACE_WRAPPER, lets clippy compile our crates: one build gives the programs and the lints.
# A separate run of clippy would check all dependencies again, which takes a third as long as their build.
set -eu

exec "$(dirname "$0")/compile-tests.sh" clippy-driver "$@" -D warnings
