#!/bin/sh
# Puts all files of the container image into a folder: a binary, what it needs of this Debian or Ubuntu system, and a
# list of the software in it (an SBOM in CycloneDX's form). `root` belongs to root, `own` to the user of the image.
# The Containerfile and scripts/image.sh run it.
# Usage: scripts/image-files.sh BINARY FOLDER
set -eu
cd "$(dirname "$0")/.."
PATH="$PWD/.tools/node/bin:$PATH"
binary=$1
folder=$2/root

rm -rf "$2"
mkdir -p "$2/own/data"
mkdir -p "$folder/usr/bin" "$folder/etc/ssl/certs" "$folder/usr/share/sbom" "$folder/usr/share/doc"
mkdir -m 1777 "$folder/tmp"
# Names of functions stay, for backtraces.
strip --strip-debug -o "$folder/usr/bin/vivace" "$binary"
cp /etc/ssl/certs/ca-certificates.crt "$folder/etc/ssl/certs/"
echo "vivace:x:10001:10001::/data:" >"$folder/etc/passwd"
echo "vivace:x:10001:" >"$folder/etc/group"
# Otherwise /etc/hosts would be ignored.
echo "hosts: files dns" >"$folder/etc/nsswitch.conf"

libraries=$(ldd "$binary" | sed -nE 's/.*(=> |^[[:space:]]*)(\/[^ ]+) .*/\2/p')
for library in $libraries; do
    mkdir -p "$folder$(dirname "$library")"
    cp -L "$library" "$folder$library"
done
# Some packages know their files by /lib, others by /usr/lib.
packages=$(for library in $libraries; do
    dpkg -S "$library" 2>/dev/null || dpkg -S "/usr$library" 2>/dev/null || dpkg -S "${library#/usr}"
done | cut -d : -f 1 | sort -u)
for package in $packages ca-certificates; do
    mkdir "$folder/usr/share/doc/$package"
    cp "/usr/share/doc/$package/copyright" "$folder/usr/share/doc/$package/"
done

distribution=$(. /etc/os-release && echo "$ID")
crates=$(cargo tree --locked --package vivace --edges normal --prefix none --format '{p}')
# What the web page is made of, and with. Without Node this fails, as the binary then has no page.
modules=$(node -e '
    for (const [path, { version, dev, optional, devOptional }] of Object.entries(require(process.argv[1]).packages)) {
        const name = path.split("node_modules/").pop();
        if (name && !(dev || optional || devOptional)) {
            console.log(name, version, "pkg:npm/" + name.replace("@", "%40") + "@" + version);
        }
    }' ./stages/web/app/package-lock.json)
{
    # shellcheck disable=SC2086  # a list of names
    dpkg-query --show --showformat "\${Package} \${Version} pkg:deb/$distribution/\${Package}@\${Version}\n" \
        $packages ca-certificates
    echo "$crates" | sed -nE 's/^([^ ]+) v([^ ]+).*/\1 \2 pkg:cargo\/\1@\2/p' | sort -u
    echo "$modules" | sort -u
} | awk '
    BEGIN { print "{\"bomFormat\": \"CycloneDX\", \"specVersion\": \"1.5\", \"version\": 1, \"components\": [" }
    { gsub(/\+/, "%2B", $3) }
    { printf "%s{\"type\": \"library\", \"name\": \"%s\", \"version\": \"%s\", \"purl\": \"%s\"}", comma, $1, $2, $3 }
    { comma = ",\n" }
    END { print "\n]}" }' >"$folder/usr/share/sbom/vivace.cdx.json"
