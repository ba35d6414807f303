#!/usr/bin/env bash
# Upgrades from the previous version under load. The previous one is the newest tag before this commit, or the release
# 0187fce1 if there is no tag; PREVIOUS names another, and VIVACE_PREVIOUS_BINARY one that is built already.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup.sh
scripts/service-tools.sh
if [ -z "${VIVACE_PREVIOUS_BINARY:-}" ]; then
    previous="${PREVIOUS:-$(git describe --tags --abbrev=0 HEAD^ 2>/dev/null || echo 0187fce1)}"
    source="$PWD/target/previous/source"
    echo "== the previous version is $previous"
    git worktree prune
    [ -d "$source" ] || git worktree add --detach "$source" "$previous"
    git -C "$source" checkout --quiet --detach "$previous"
    # It may need other packages.
    "$source/scripts/setup.sh"
    # A folder of its own, so that neither build replaces the other's.
    (cd "$source" && CARGO_TARGET_DIR="$PWD/../build" cargo build --locked --package vivace)
    VIVACE_PREVIOUS_BINARY="$PWD/target/previous/build/debug/vivace"
fi
export VIVACE_PREVIOUS_BINARY
cargo build --workspace --bins --tests --locked
cargo test --workspace --test services -- --ignored --nocapture --test-threads=1 upgrades:: incidents::upgrades

# Only its own sources can pack the previous version.
if [ -n "${source:-}" ]; then
    packages="$PWD/target/previous/packages"
    rm -rf "$packages"
    QUICK=1 "$source/packaging/pack.sh" "$(dpkg --print-architecture)" "$VIVACE_PREVIOUS_BINARY" "$packages"
    PREVIOUS_DEB="$(echo "$packages"/*.deb)" scripts/test-packages.sh "${CARGO_TARGET_DIR:-target}/debug/vivace" -k upgrade_from_the_previous
else
    echo "== the upgrade of the Debian package is not tested with VIVACE_PREVIOUS_BINARY"
fi
