#!/usr/bin/env bash
# Makes the container image `vivace:VERSION` of a binary that was built on this machine, with podman. Its second name,
# `vivace:VERSION-COMMIT`, is the one to push: nodes keep an image whose name they know.
# Usage: scripts/image.sh BINARY
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/debian-packages.sh podman runc newuidmap:uidmap
version="$(scripts/version.sh)"
commit="$(git describe --always --dirty --abbrev=12 --exclude '*' 2>/dev/null || true)"
scripts/image-files.sh "$1" target/image
# Works in containers, too, where others want to mount things. The OCI format would drop the health check.
podman build --isolation chroot --format docker \
    --build-arg FILES=packed --build-arg "VERSION=$version" --file Containerfile \
    --tag "vivace:$version" ${commit:+--tag "vivace:$version-$commit" --label "org.opencontainers.image.revision=$commit"} .
