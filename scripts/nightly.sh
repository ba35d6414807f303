#!/usr/bin/env bash
# The tests with services that `make test-all` leaves out, one after another: limits and scaling in their short forms, rolling
# restarts, the modules called `nightly`, all faults between zones, Keycloak, and the long tests on the cluster. The drill has
# a command of its own. Then the property tests with a new seed, and the lanes that are too long for .ci/run.
set -euo pipefail
cd "$(dirname "$0")/.."

# For debug assertions and overflow checks.
export RUSTC_WORKSPACE_WRAPPER="$PWD/scripts/lint-and-compile.sh"

scripts/setup.sh
scripts/service-tools.sh
cargo build --workspace --bins --tests --locked

# A failure must not leave out what follows.
status=0
.tools/nextest/bin/cargo-nextest nextest run --workspace --locked --profile services --run-ignored only --no-capture \
    --ignore-default-filter --filterset 'not default() and not test(/^drill::/)' || status=$?
VIVACE_ZONES=all .tools/nextest/bin/cargo-nextest nextest run --workspace --locked --profile services --run-ignored only \
    --no-capture --filterset 'test(/^zones::/)' || status=$?
scripts/keycloak.sh || status=$?
scripts/cluster.sh nightly || status=$?
PROPTEST_RNG_SEED="$(date +%s)"
export PROPTEST_RNG_SEED
echo "== to repeat: PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED make test LANES=rust"
scripts/test.sh rust browser chart-matrix migration services cluster containers packages || status=$?
exit "$status"
