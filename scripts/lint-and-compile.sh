#!/bin/sh
# As RUSTC_WORKSPACE_WRAPPER, lets clippy compile our crates: one build gives the programs and the lints.
set -eu

# Most test programs take longer to optimise than to run. Cargo has no profile for them alone.
case "${CARGO_CRATE_NAME:-} $* " in
    "simulation "* | "oracle "* | "suite "* | "vivace_block "* | "vivace_parquet "*) ;;
    *" --test "*) set -- "$@" -C opt-level=0 ;;
esac
exec clippy-driver "$@" -D warnings
