# Sourced with `architecture` set to amd64 or arm64: its other names, and where its tools are.
# shellcheck shell=bash disable=SC2034,SC2154

case "$architecture" in
amd64) processor=x86_64 platform=linux-64 ;;
arm64) processor=aarch64 platform=linux-aarch64 ;;
*) echo "$0: '$architecture' is neither amd64 nor arm64" >&2 && exit 2 ;;
esac
target="$processor-unknown-linux-gnu"
tools="$PWD/.tools/package/$architecture"
# The start of the names of compilers, and the libraries that they link to.
prefix="$tools/bin/$processor-conda-linux-gnu"
sysroot="$tools/$processor-conda-linux-gnu/sysroot"
# The oldest glibc that a released binary runs with.
glibc=2.17
