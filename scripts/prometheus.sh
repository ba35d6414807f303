#!/usr/bin/env bash
# Unpacks Prometheus, promtool and Alertmanager into .tools/prometheus/, where they are missing.
set -euo pipefail
cd "$(dirname "$0")/.."

[ ! -x .tools/prometheus/usr/bin/prometheus-alertmanager ] || exit 0
rm -rf .tools/prometheus
mkdir -p .tools/prometheus
# Unpacked only: once installed, it would run as a service.
unpack() (
    cd .tools/prometheus
    apt-get download -q prometheus prometheus-alertmanager >&2 &&
        dpkg-deb --extract prometheus_*.deb . &&
        dpkg-deb --extract prometheus-alertmanager_*.deb .
)
if ! unpack; then
    sudo=()
    [ "$(id -u)" -eq 0 ] || sudo=(sudo)
    "${sudo[@]}" apt-get update -q >&2
    unpack
fi
