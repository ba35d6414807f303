#!/bin/sh
# Puts all files of the container image into a folder: a binary, what it needs of this Debian or Ubuntu system, and a
# list of the software in it (an SBOM in CycloneDX's form). `root` belongs to root, `own` to the user of the image.
# The Containerfile and scripts/image.sh run it.
# Usage: scripts/image-files.sh BINARY FOLDER
set -eu
cd "$(dirname "$0")/.."
binary=$1
folder=$2/root

rm -rf "$2"
mkdir -p "$2/own/data"
mkdir -p "$folder/usr/bin" "$folder/etc/ssl/certs" "$folder/usr/share/sbom" "$folder/usr/share/doc"
mkdir -m 1777 "$folder/tmp"
# Names of functions stay, for backtraces.
strip --strip-debug -o "$folder/usr/bin/vivace" "$binary"
cp /etc/ssl/certs/ca-certificates.crt "$folder/etc/ssl/certs/"
# OpenSSL finds these by their hashed names, so public CAs stay trusted when SSL_CERT_FILE names a private one.
cp -L /etc/ssl/certs/????????.[0-9] "$folder/etc/ssl/certs/"
echo "vivace:x:10001:10001::/data:" >"$folder/etc/passwd"
echo "vivace:x:10001:" >"$folder/etc/group"
# Otherwise /etc/hosts would be ignored.
echo "hosts: files dns" >"$folder/etc/nsswitch.conf"

# The distribution's libraries come before those of a compiler in /opt or /usr/local: the image would not find these.
libraries=$(LD_LIBRARY_PATH="/lib/$(uname -m)-linux-gnu" ldd "$binary" | sed -nE 's/.*(=> |^[[:space:]]*)(\/[^ ]+) .*/\2/p')
for library in $libraries; do
    mkdir -p "$folder$(dirname "$library")"
    cp -L "$library" "$folder$library"
done

# Prints the package of a file, or fails. dpkg also lists diversions, such as the loader's since Debian 13.
package_of() {
    LC_ALL=C dpkg -S "$1" 2>/dev/null | grep -v 'diversion ' | cut -d : -f 1 | grep .
}
packages=$(for library in $libraries; do
    # Some packages know their files by /lib, others by /usr/lib.
    if ! { package_of "$library" || package_of "/usr$library" || package_of "${library#/usr}"; }; then
        echo "image-files: no package has $library, so its licence is unknown" >&2
        exit 1
    fi
done)
packages=$(echo "$packages" | sort -u)
for package in $packages ca-certificates; do
    mkdir "$folder/usr/share/doc/$package"
    cp "/usr/share/doc/$package/copyright" "$folder/usr/share/doc/$package/"
done

mkdir "$folder/usr/share/doc/vivace"
cp LICENSE "$folder/usr/share/doc/vivace/"
packaging/contents.py licences "$binary" >"$folder/usr/share/doc/vivace/THIRD-PARTY-LICENSES"
# shellcheck disable=SC2086  # a list of names
packaging/contents.py sbom "$binary" --debian $packages ca-certificates >"$folder/usr/share/sbom/vivace.cdx.json"
