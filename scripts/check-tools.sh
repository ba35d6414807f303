#!/usr/bin/env bash
# Installs the checkers of spelling, dependencies and workflows into .tools/, some seconds; a second run does nothing.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/python-packages.sh .tools/check scripts/check-requirements.txt
scripts/conda-packages.sh .tools/actionlint actionlint=1.7.12 shellcheck=0.11.0
