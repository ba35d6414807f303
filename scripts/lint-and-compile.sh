#!/bin/sh
# As RUSTC_WORKSPACE_WRAPPER, lets clippy compile our crates: one build gives the programs and the lints.
# A separate run of clippy would check all dependencies again, which takes a third as long as their build.
# Our crates also get debug assertions and overflow checks, while the others stay those of `make run`.
set -eu

exec "$(dirname "$0")/../.cargo/compile-tests.sh" clippy-driver "$@" -D warnings -C debug-assertions=on -C overflow-checks=on
