#!/usr/bin/env bash
# Installs the public clients of Zipkin's and Jaeger's formats that the tests run into .tools/senders/. A second run does
# nothing. Java comes from scripts/service-tools.sh, Node from scripts/setup.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$PWD/.tools/node/bin:$PATH"

source=integration-tests/senders
tools="$PWD/.tools/senders"

scripts/python-packages.sh "$tools/python" $source/python/requirements.txt

if ! cmp -s $source/node/package-lock.json "$tools/node/installed.json"; then
    mkdir -p "$tools/node"
    cp $source/node/{.npmrc,package.json,package-lock.json} "$tools/node"
    (cd "$tools/node" && npm ci --prefer-offline --loglevel=error >&2)
    cp $source/node/package-lock.json "$tools/node/installed.json"
fi

scripts/maven-packages.sh "$tools/java" $source/java/pom.xml
# Once, and not at each start of a test.
if ! cmp -s $source/java/Send.java "$tools/java/Send.txt"; then
    javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 -cp "$tools/java/*" -d "$tools/java/classes" $source/java/Send.java
    cp $source/java/Send.java "$tools/java/Send.txt"
fi
