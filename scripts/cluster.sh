#!/usr/bin/env bash
# The chart on a Kubernetes of its own (k8s/cluster), as root or by sudo. Its image is the binary VIVACE_BINARY, by
# default that of `cargo build`.
# Usage: scripts/cluster.sh test [ARGUMENTS OF PYTEST]       the tests of each change
#        scripts/cluster.sh nightly [ARGUMENTS OF PYTEST]    the others
#        scripts/cluster.sh shell [COMMAND...]               a cluster with Kafka and MinIO, to try things by hand
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/service-tools.sh
scripts/chart-tools.sh
scripts/cluster-tools.sh

binary="$(realpath "${VIVACE_BINARY:-${CARGO_TARGET_DIR:-target}/debug/vivace}")"
python=(env "PATH=$PATH:/usr/sbin:/sbin" "VIVACE_BINARY=$binary" PYTHONPATH=k8s PYTHONDONTWRITEBYTECODE=1)
python+=("$PWD/.tools/chart/venv/bin/python")
[ "$(id -u)" -eq 0 ] || python=(sudo "${python[@]}")
case "${1:-}" in
test) exec "${python[@]}" -m pytest -q k8s/tests -m "cluster and not nightly" "${@:2}" ;;
nightly)
    scripts/azurite.sh
    exec "${python[@]}" -m pytest -q k8s/tests -m nightly "${@:2}"
    ;;
shell) exec "${python[@]}" -m cluster "$binary" "${@:2}" ;;
*) sed -n 's/^# \(Usage: \|       \)//p' scripts/cluster.sh >&2 && exit 2 ;;
esac
