#!/usr/bin/env bash
# `make test` and `make test-all`: installs what the chosen lanes need, builds once, and runs them.
# Usage: scripts/test.sh [basic | extended | LANE]...
# NEXT_LANES names the lanes of a later run, whose tools are installed beside this build, too.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
source scripts/steps.sh
source scripts/lanes.sh

basic=(rust examples page main-job)
extended=(failures views browser cluster simulation chart chart-matrix migration containers packages services)

cores="$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)"
binaries="${CARGO_TARGET_DIR:-target}/debug"
nextest=(.tools/nextest/bin/cargo-nextest nextest run --workspace --locked --color never)
with_services=("${nextest[@]}" --profile services --run-ignored only)
# Reading the bundle of public CAs for each HTTP client would take a twentieth of the lane `rust`.
# A runner hides it from the tests alone, because Cargo needs it for downloads.
without_ca_bundle=(--config "target.'cfg(all())'.runner='env SSL_CERT_FILE=/dev/null'")
pytest=(.tools/chart/venv/bin/python -m pytest -q --durations=10 --durations-min=20)

# The tests with services in which Kafka, S3 or a stage fails. They need only the tools of `make test`.
failure_tests='test(/^(matrix|recovery|topics|kafka_and_s3)::/) + test(/^overload::a_bucket_/) + binary_id(vivace-log::kafka)'
seeded_tests='binary(simulation) + test(racing_writers_leave) + test(whatever_panics)'

install_tools() {
    case "$1" in
    rust | main-job | failures | simulation) scripts/test-tools.sh ;;
    chart | chart-matrix | migration) scripts/chart-tools.sh ;;
    cluster) scripts/cluster-tools.sh ;;
    containers) scripts/service-tools.sh && scripts/chart-tools.sh && scripts/collector.sh ;;
    services) scripts/service-tools.sh && scripts/senders.sh && scripts/collector.sh && scripts/azurite.sh ;;
    esac
}

# CONTRIBUTING.md says what each lane tests.
run_tests() {
    install_tools "$1"
    case "$1" in
    rust)
        # The lane `simulation` has the same seeds, and more.
        local tests='all()'
        [[ " ${lanes[*]} ${NEXT_LANES:-} " != *" simulation "* ]] || tests="not ($seeded_tests)"
        # Many tests wait for a process or a timer, so one test for each core would leave the cores idle.
        "${nextest[@]}" "${without_ca_bundle[@]}" --filterset "$tests" --test-threads "${NEXTEST_TEST_THREADS:-$((cores + 2))}"
        ;;
    examples) cargo test --workspace --doc --locked --no-fail-fast --quiet | sed -E '/^$|^running 0 |^test result: ok. 0 passed/d' ;;
    page) scripts/web.sh unit ;;
    main-job) "${with_services[@]}" --filterset 'test(/^main_job::/)' ;;
    failures) "$binaries/with-services" "${with_services[@]}" --filterset "$failure_tests" ;;
    simulation)
        SEEDS=80 "${nextest[@]}" --run-ignored all --filterset 'binary(simulation)'
        SEEDS=200 "${nextest[@]}" --filterset 'test(racing_writers_leave)'
        SEEDS=30 "${nextest[@]}" --filterset 'test(whatever_panics)'
        ;;
    views) scripts/web.sh browser --grep @views ;;
    browser) scripts/web.sh browser --grep-invert @views ;;
    chart) test_chart "not matrix and not migration" ;;
    chart-matrix) test_chart "matrix and not migration" ;;
    migration) test_chart migration ;;
    cluster) scripts/cluster.sh test --durations=10 --durations-min=20 ;;
    containers) scripts/image.sh "$binaries/vivace" && "${pytest[@]}" -c k8s/tests/pytest.ini compose/tests ;;
    packages) scripts/test-packages.sh "$binaries/vivace" --durations=10 --durations-min=20 ;;
    services)
        local others="not (test(/^main_job::/) + binary(simulation) + $failure_tests)"
        "$binaries/with-services" "${with_services[@]}" --filterset "$others"
        ;;
    esac
}

# Usage: test_chart MARKERS
test_chart() {
    VIVACE_BINARY="$binaries/vivace" "${pytest[@]}" k8s/tests -m "not cluster and not nightly and $1"
}

# The lanes that only compute, and so start early beside this one, which mostly waits.
lanes_beside() {
    case "$1" in
    failures) echo simulation ;;
    views) echo chart ;;
    cluster) echo simulation chart ;;
    esac
}

# Installing is mostly waiting, so it runs beside the build. If it fails, the lane tries again and shows the error.
build() {
    local status=0
    for name in "${lanes[@]}" ${NEXT_LANES:-}; do
        install_tools "$name" || true
    done >/dev/null 2>&1 &
    scripts/build.sh --workspace --bins --tests || status=$?
    wait
    return "$status"
}

lanes=()
for name in "${@:-basic}"; do
    if [ "$name" = basic ]; then
        lanes+=("${basic[@]}")
    elif [ "$name" = extended ]; then
        lanes+=("${extended[@]}")
    elif [[ " ${basic[*]} ${extended[*]} " == *" $name "* ]]; then
        lanes+=("$name")
    else
        echo "There is no lane '$name'. The lanes are: ${basic[*]} ${extended[*]}" >&2
        exit 2
    fi
done

scripts/setup.sh
step "build and tools" build
early="$(mktemp -d)"
trap 'rm -rf "$early"' EXIT
for position in "${!lanes[@]}"; do
    name="${lanes[position]}"
    for later in $(lanes_beside "$name"); do
        if [[ " ${lanes[*]:position} " == *" $later "* && ! -e "$early/$later" ]]; then
            start_early "$early/$later" run_tests "$later"
        fi
    done
    if [ -e "$early/$name" ]; then
        wait
        step "$name" lane "$name" replay "$early/$name"
    else
        step "$name" lane "$name" run_tests "$name"
    fi
done
print_steps
print_result
