#!/usr/bin/env bash
# Pushes the images in FOLDER/images and the chart, and adds chart, Compose files and checksums to FOLDER/packages.
# The digests to sign go to FOLDER/image-digest and FOLDER/chart-digest.
# Usage: packaging/push.sh REGISTRY/IMAGE REGISTRY/CHARTS FOLDER
set -euo pipefail
image="$1" charts="$2" folder="$(realpath "$3")"
cd "$(dirname "$0")/.."
version="$(scripts/version.sh)"

podman_options=() helm_options=()
if [[ "$image" == localhost:* ]]; then
    podman_options=(--tls-verify=false) helm_options=(--plain-http)
fi

# What can fail without a registry does so before anything is pushed.
packaging/chart.sh "$image" "$folder/packages"
packaging/compose.sh "$image" "$folder/packages"
(cd "$folder/packages" && sha256sum vivace* >SHA256SUMS)

manifest="$(podman manifest create "vivace-release-$$")"
trap 'podman manifest rm "$manifest" >/dev/null' EXIT
for archive in "$folder"/images/*.tar; do
    podman manifest add "$manifest" "docker-archive:$archive"
done
# Only Docker's format has the health check.
podman manifest push "${podman_options[@]}" --all --format v2s2 --digestfile "$folder/image-digest" \
    "$manifest" "docker://$image:$version"

.tools/chart/helm3/bin/helm push "${helm_options[@]}" "$folder/packages/vivace-$version.tgz" "oci://$charts" 2>&1 |
    tee "$folder/pushed"
grep -oP '^Digest: \K.+' "$folder/pushed" >"$folder/chart-digest"
