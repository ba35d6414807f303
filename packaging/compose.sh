#!/usr/bin/env bash
# Packs compose.yaml and the files that it mounts into a folder, with a released image in place of the sources.
# Usage: packaging/compose.sh REGISTRY/REPOSITORY FOLDER
set -euo pipefail
folder="$(realpath -m "$2")"
cd "$(dirname "$0")/.."
version="$(scripts/version.sh)"
name="vivace-$version-compose"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

mkdir -p "$work/$name" "$folder"
grep -oP '\./\K[^:]+(?=:)' compose.yaml | xargs cp -R --parents -t "$work/$name" compose/receivers.yaml
sed "s|\${IMAGE_OF_VIVACE:-vivace:|\${IMAGE_OF_VIVACE:-$1:|; /^    build:/d" compose.yaml >"$work/$name/compose.yaml"
tar --create --gzip --file "$folder/$name.tar.gz" --directory "$work" --owner 0 --group 0 --numeric-owner "$name"
