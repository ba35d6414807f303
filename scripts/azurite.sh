#!/usr/bin/env bash
# Installs Azurite, Microsoft's emulator of Azure Storage, into .tools/azurite. A second run does nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.tools/node/bin:$PATH"

package=azurite@3.37.0
[ "$(cat .tools/azurite/installed.txt 2>/dev/null)" != $package ] || exit 0
npm install --prefix .tools/azurite --prefer-offline --ignore-scripts --no-audit --no-fund --loglevel=error $package >&2
echo $package >.tools/azurite/installed.txt
