#!/bin/sh
# As RUSTC_WORKSPACE_WRAPPER, leaves most test programs unoptimised: they take longer to optimise than to run.
# Cargo has no profile for them alone. It saves 150 CPU-seconds on the query-frontend's tests alone, of about 2,000.
set -eu

case "${CARGO_CRATE_NAME:-} $* " in
    "simulation "* | "oracle "* | "suite "* | "vivace_block "* | "vivace_spans "* | "vivace_parquet "*) ;;
    *" --test "*) set -- "$@" -C opt-level=0 ;;
esac
exec "$@"
