#!/usr/bin/env bash
# Makes the archive, the Debian package, the symbol file and the SBOM of a binary, in a folder. A binary for another
# processor is one of packaging/compile.sh. QUICK=1 hardly compresses.
# Usage: packaging/pack.sh amd64|arm64 BINARY FOLDER
set -euo pipefail
binary="$(realpath "$2")"
folder="$(realpath -m "$3")"
cd "$(dirname "$0")/.."
architecture="$1"
source packaging/architecture.sh

version="$(scripts/version.sh)"
name="vivace-$version-linux-$architecture"
units=(packaging/vivace.service packaging/vivace-backup.{service,timer})
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
umask 022
# The same binary gives the same packages.
SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}"
export SOURCE_DATE_EPOCH

vivace=("$binary")
objcopy="objcopy"
if [ "$(uname -m)" != "$processor" ]; then
    scripts/debian-packages.sh "qemu-$processor:qemu-user"
    libgcc="$("$prefix-gcc" -print-file-name=libgcc_s.so.1)"
    vivace=("qemu-$processor" -L "$sysroot" -E "LD_LIBRARY_PATH=${libgcc%/*}" "$binary")
    objcopy="$prefix-objcopy"
fi

# Usage: put FILE COMMAND...
put() {
    mkdir -p "$(dirname "$1")"
    "${@:2}" >"$1"
}

# Usage: manual FOLDER [COMMAND]: its page, and those that it refers to.
manual() {
    local page="$1/vivace${2:+-$2}.1" command commands
    put "$page" "${vivace[@]}" man ${2:+"$2"}
    commands="$(sed -n 's/\\//g; /help(1)$/d; s/^vivace-\([a-z-]*\)(1)$/\1/p' "$page")"
    for command in $commands; do
        manual "$1" "$command"
    done
}

# What both packages have, as it lies below /usr or /usr/local.
common_files() {
    mkdir -p "$1/bin"
    # Backtraces, gdb and perf find the names of functions in the symbol file, if it is beside the binary.
    "$objcopy" --only-keep-debug "$binary" "$folder/$name.debug"
    chmod 644 "$folder/$name.debug"
    "$objcopy" --strip-all --add-gnu-debuglink "$folder/$name.debug" "$binary" "$1/bin/vivace"
    put "$1/share/bash-completion/completions/vivace" "${vivace[@]}" completions bash
    put "$1/share/zsh/site-functions/_vivace" "${vivace[@]}" completions zsh
    put "$1/share/fish/vendor_completions.d/vivace.fish" "${vivace[@]}" completions fish
    manual "$1/share/man/man1"
    gzip -9n "$1"/share/man/man1/*
    install -D -m 644 -t "$1/share/doc/vivace" LICENSE CHANGELOG.md packaging/vivace.env k8s/charts/vivace/files/rules.yaml
    put "$1/share/doc/vivace/THIRD-PARTY-LICENSES" packaging/contents.py licences "$binary"
    put "$1/share/doc/vivace/vivace.cdx.json" packaging/contents.py sbom "$binary"
}

archive() {
    local unit
    for unit in "${units[@]}"; do
        put "$work/$name/lib/systemd/system/${unit##*/}" sed 's|=/usr/bin/|=/usr/local/bin/|' "$unit"
    done
    # Files only: unpacking must not change who owns /usr/local/bin.
    (cd "$work" && find "$name" -type f | LC_ALL=C sort) |
        tar --create --directory "$work" --files-from - --owner 0 --group 0 --numeric-owner --mtime "@$SOURCE_DATE_EPOCH" |
        gzip -n ${QUICK:+--fast} >"$folder/$name.tar.gz"
}

debian_package() {
    local root="$work/root" libraries
    mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
    mv "$root/usr/share/doc/vivace/LICENSE" "$root/usr/share/doc/vivace/copyright"
    install -D -m 644 -t "$root/lib/systemd/system" "${units[@]}"
    # The settings are no conffile: `vivace service` edits them, so dpkg would stop an upgrade to ask about them.
    install -d "$root/etc/vivace"
    install -D -m 644 -t "$root/usr/share/vivace" packaging/vivace.env
    install -D -t "$root/DEBIAN" packaging/debian/{postinst,prerm,postrm}
    (cd "$root" && find lib usr -type f | LC_ALL=C sort | xargs md5sum) >"$root/DEBIAN/md5sums"
    libraries="$(packaging/needs.py "$binary")"
    # For dpkg, 1.0.0~rc.1 is before 1.0.0.
    sed "s/@VERSION@/${version/-/\~}/; s/@ARCHITECTURE@/$architecture/; s/@LIBRARIES@/$libraries/
        s/@SIZE@/$(du -sk --apparent-size "$root" | cut -f 1)/" packaging/debian/control >"$root/DEBIAN/control"
    # Older systems do not read zstd, which is Ubuntu's default.
    dpkg-deb --build --root-owner-group -Zxz ${QUICK:+-Znone} "$root" "$folder/vivace_${version}_$architecture.deb" >&2
}

mkdir -p "$folder" "$work/root"
common_files "$work/$name"
cp -al "$work/$name" "$work/root/usr"
cp "$work/$name/share/doc/vivace/vivace.cdx.json" "$folder/$name.cdx.json"
archive
debian_package
