#!/usr/bin/env bash
# The one test command: installs what is missing, builds once, and runs the tests in nine lanes. It fails when any test
# fails, and when a lane ran none: a skipped test is never reported as passed.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/steps.sh

logs="$(mktemp -d)"
trap 'rm -rf "$logs"; print_steps' EXIT

step "build packages" scripts/setup.sh

# Usage: lane NAME COMMAND...
lane() {
    local log="$logs/lane" passed
    step "lane '$1'" run_lane "$log" "${@:2}"
    # What `cargo test`, nextest, pytest, Vitest and Playwright say at the end.
    passed="$(sed -nE 's/^test result: ok\. ([0-9]+) passed.*/\1/p; s/^ *Summary .*: ([0-9]+) passed.*/\1/p; s/^([0-9]+) passed.* in .*/\1/p; s/^ +(Tests +)?([0-9]+) passed \(.*/\2/p' "$log" |
        awk '{ sum += $1 } END { print sum + 0 }')"
    if [ "$passed" -eq 0 ]; then
        echo "lane '$1' ran no test" >&2
        exit 1
    fi
    echo "== lane '$1': $passed tests passed"
}
run_lane() {
    "${@:2}" 2>&1 | tee "$1"
}

# The binaries that the tests start, and everything else with the same features: nothing is compiled twice. Installing the
# tools is much waiting, so it runs beside.
build_and_install() {
    local built=0 tools
    { scripts/test-tools.sh && scripts/senders.sh && scripts/chart-tools.sh && scripts/collector.sh &&
        scripts/cluster-tools.sh && scripts/debian-packages.sh curl jq openssl; } >"$logs/tools" 2>&1 &
    tools=$!
    cargo build --workspace --all-targets --locked || built=$?
    wait "$tools" || { cat "$logs/tools" >&2 && return 1; }
    return "$built"
}
step "build and tools" build_and_install
nextest=(.tools/nextest/bin/cargo-nextest nextest run --workspace --locked --color never)
binaries="${CARGO_TARGET_DIR:-target}/debug"

# Unit, contract, property and simulation tests, those of all crates side by side.
lane plain "${nextest[@]}"

# The examples in the documentation.
lane examples cargo test --workspace --doc --locked

# The web page: its functions, and all its views in Chromium, served by the binary.
lane page scripts/web.sh unit
lane browser scripts/web.sh browser

# The Helm chart: rendered, and its settings read by the binary.
lane chart env VIVACE_BINARY="$binaries/vivace" .tools/chart/venv/bin/python -m pytest -q k8s/tests -m 'not cluster and not nightly'

# The same on a Kubernetes, with Kafka and MinIO, under load.
lane cluster scripts/cluster.sh test

# The container image, and with it the services of compose.yaml, whose programs run without containers.
step "image" scripts/image.sh "$binaries/vivace"
lane containers .tools/chart/venv/bin/python -m pytest -q -c k8s/tests/pytest.ini compose/tests

# The archive and the Debian package, made of this binary and installed on a bare Debian.
lane packages scripts/test-packages.sh "$binaries/vivace"

# What needs Kafka, S3, Python or the binary. .config/nextest.toml says what is left to the night.
lane services "$binaries/with-services" "${nextest[@]}" --profile services --run-ignored only
