#!/bin/sh
# Asks before something is installed, and fails unless the answer is yes. Without a terminal, as in CI, it only says so.
# Usage: scripts/ask.sh 'Install …'
set -eu

if [ ! -t 0 ]; then
    echo "$1." >&2
    exit 0
fi

# The output may go into a pipe or a file.
printf '%s? [Y/n] ' "$1" >/dev/tty
read -r answer || answer=no
case "$answer" in
"" | [yY] | [yY][eE][sS]) ;;
*)
    echo "Nothing was installed." >&2
    exit 1
    ;;
esac
