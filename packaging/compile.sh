#!/usr/bin/env bash
# Compiles a binary that runs on any Linux with glibc, and prints its path. OpenSSL and zlib are part of it. The compilers
# for C are conda-forge's, which bring an old glibc along.
# Usage: [PROFILE=release] packaging/compile.sh amd64|arm64
set -euo pipefail
cd "$(dirname "$0")/.."
architecture="${1:-}"
profile="${PROFILE:-release}"
source packaging/architecture.sh

scripts/conda-packages.sh "$tools" "gxx_impl_$platform=15.2.0" "sysroot_$platform=$glibc"
# Otherwise the binary looks for libraries in this folder, on every machine.
sed -i 's/-rpath [^ }]*//' "$tools"/lib/gcc/*/*/specs
# librdkafka includes curl's header even where curl is switched off.
[ -e "$sysroot/usr/include/curl/curl.h" ] || install -D -m 644 /dev/null "$sysroot/usr/include/curl/curl.h"
[ -d "$(rustc --print target-libdir --target "$target")" ] || rustup target add "$target" >&2

name="${target//-/_}"
export "CC_$name=$prefix-gcc" "CXX_$name=$prefix-g++" "AR_$name=$prefix-ar" "RANLIB_$name=$prefix-ranlib"
export "CARGO_TARGET_${name^^}_LINKER=$prefix-gcc"
# Messages of panics name files, and should not name the home of who compiled them.
export "CARGO_TARGET_${name^^}_RUSTFLAGS=--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}/registry/src=crates"
# No library of this machine may get in.
export LIBZ_SYS_STATIC=1 PKG_CONFIG_LIBDIR=/nonexistent PKG_CONFIG_PATH=""
# Kernels for Arm have pages of 4, 16 or 64 KiB, and jemalloc does not start on larger ones than it was built for.
export AARCH64_UNKNOWN_LINUX_GNU_JEMALLOC_SYS_WITH_LG_PAGE=16

cargo build --profile "$profile" --target "$target" --locked --package vivace --features own-openssl >&2
echo "${CARGO_TARGET_DIR:-target}/$target/${profile/#dev/debug}/vivace"
