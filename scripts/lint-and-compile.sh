#!/bin/sh
# As RUSTC_WORKSPACE_WRAPPER, lets clippy compile our crates: one build gives the programs and the lints.
set -eu

exec clippy-driver "$@" -D warnings
