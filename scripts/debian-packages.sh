#!/usr/bin/env bash
# Installs the Debian packages of those programs that are missing.
# Usage: scripts/debian-packages.sh PROGRAM[:PACKAGE]...
set -euo pipefail

PATH="$PATH:/usr/sbin"
missing=()
for wanted in "$@"; do
    command -v "${wanted%:*}" >/dev/null || missing+=("${wanted#*:}")
done
[ "${#missing[@]}" -gt 0 ] || exit 0
"$(dirname "$0")/ask.sh" "Install these packages with apt-get: ${missing[*]}"
sudo=()
[ "$(id -u)" -eq 0 ] || sudo=(sudo)
"${sudo[@]}" apt-get update -q >&2
"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${missing[@]}" >&2
