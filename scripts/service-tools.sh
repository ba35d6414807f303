#!/usr/bin/env bash
# Installs what the tests with services need: the tools of `make test`, Prometheus, memcached, a plugin for Kafka, and
# a Python environment with the OpenTelemetry SDK and readers of Parquet. It uses sudo. A second run does nothing.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/debian-packages.sh javac:default-jdk-headless mvn:maven curl jq openssl ip:iproute2 nft:nftables
scripts/test-tools.sh
scripts/prometheus.sh
scripts/python-packages.sh .tools/venv integration-tests/python/requirements.txt

plugin=integration-tests/src/kafka/MskValidator.java
if ! cmp -s $plugin .tools/kafka/plugins/installed.txt; then
    javac -J-XX:TieredStopAtLevel=1 -proc:none -cp '.tools/kafka/*' -d .tools/kafka/plugins $plugin
    cp $plugin .tools/kafka/plugins/installed.txt
fi

[ ! -e .tools/memcached/installed ] || exit 0
rm -rf .tools/memcached
mkdir -p .tools/memcached/partial .tools/memcached/libraries
cd .tools/memcached
sudo=()
[ "$(id -u)" -eq 0 ] || sudo=(sudo)
# Unpacked only: once installed, it would run as a service. With the libraries that this machine does not have.
download() {
    "${sudo[@]}" apt-get install -q -y --no-install-recommends --download-only --reinstall \
        -o Dir::Cache::archives="$PWD" memcached >&2
}
download || { "${sudo[@]}" apt-get update -q >&2 && download; }
for package in *.deb; do dpkg-deb --extract "$package" .; done
find . -path ./libraries -prune -o -name '*.so*' -exec cp -P -t libraries {} +
touch installed
