#!/usr/bin/env bash
# Installs packages from PyPI into a Python environment of their own. A second run does nothing.
# Usage: scripts/python-packages.sh FOLDER REQUIREMENTS
set -euo pipefail
cd "$(dirname "$0")/.."

if cmp -s "$2" "$1/installed.txt" && "$1/bin/python" -c '' 2>/dev/null; then
    exit 0
fi
scripts/debian-packages.sh python3
rm -rf "$1"
if python3 -c 'import ensurepip' 2>/dev/null; then
    python3 -m venv "$1"
    pip=("$1/bin/pip")
else
    # Debian's Python lacks pip, and its package would need root. So pip comes from PyPI, and runs from its wheel.
    python3 -m venv --without-pip "$1"
    python3 -c 'import sys, urllib.request; urllib.request.urlretrieve(*sys.argv[1:])' \
        https://files.pythonhosted.org/packages/b7/3f/945ef7ab14dc4f9d7f40288d2df998d1837ee0888ec3659c813487572faa/pip-25.2-py3-none-any.whl \
        "$1/pip.whl"
    sha256sum --check --quiet <<<"6d67a2b4e7f14d8b31b8b52648866fa717f45a1eb70e83002f4331d07e953717  $1/pip.whl"
    pip=("$1/bin/python" "$1/pip.whl/pip")
fi
"${pip[@]}" install -q --disable-pip-version-check -r "$2" >&2
cp "$2" "$1/installed.txt"
