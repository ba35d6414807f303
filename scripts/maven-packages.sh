#!/usr/bin/env bash
# Copies the JARs that a POM depends on into a folder of their own. A second run does nothing.
# Usage: scripts/maven-packages.sh FOLDER POM
set -euo pipefail
cd "$(dirname "$0")/.."
folder="$(realpath -m "$1")" pom="$2"

! cmp -s "$pom" "$folder/installed.xml" || exit 0
[ ! -d .tools/jdk ] || export PATH="$PWD/.tools/jdk/bin:$PATH" JAVA_HOME="$PWD/.tools/jdk/lib/jvm"
rm -rf "$folder"
copy() {
    mvn -q -B -Dstyle.color=never -f "$pom" dependency:copy-dependencies -DoutputDirectory="$folder" >&2
}
# Twice, since a registry may hiccup.
copy || copy
cp "$pom" "$folder/installed.xml"
