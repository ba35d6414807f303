#!/usr/bin/env python3
"""What a binary needs of the system that it runs on.

Usage: needs.py BINARY               prints it as dependencies of a Debian package
       needs.py BINARY --glibc 2.17  fails if a system with nothing but that glibc would not do
"""

import argparse
import re
import subprocess
import sys

GLIBC = re.compile(r"(libc|libm|libdl|librt|libpthread|ld-linux-[\w-]+)\.so\.\d")
# Unwinds panics. Whoever has glibc has it, which needs it to cancel threads.
LIBGCC = "libgcc_s.so.1"
# Of the time of glibc 2.17.
LIBGCC_VERSION_MAX = (4, 8, 0)
# The other libraries are those of a binary for development.
PACKAGES = {LIBGCC: "libgcc-s1 | libgcc1", "libssl.so.3": "libssl3", "libcrypto.so.3": "libssl3", "libz.so.1": "zlib1g"}


def numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


class Needs:
    """Libraries and versions of their symbols, read from what `readelf` prints."""

    def __init__(self, text: str) -> None:
        self.libraries = [name for name in re.findall(r"\(NEEDED\).*\[(.*)\]", text) if not GLIBC.fullmatch(name)]
        self.folders = re.findall(r"\((?:RPATH|RUNPATH)\).*\[(.*)\]", text)
        self.glibc = max(re.findall(r"Name: GLIBC_([\d.]+)", text), key=numbers, default="0")
        self.libgcc = max(re.findall(r"Name: GCC_([\d.]+)", text), key=numbers, default="0")

    def packages(self) -> str:
        if unknown := [name for name in self.libraries if name not in PACKAGES]:
            sys.exit(f"needs: add the package of {', '.join(unknown)} to PACKAGES in {__file__}")
        return ", ".join([f"libc6 (>= {self.glibc})", *sorted({PACKAGES[name] for name in self.libraries})])

    def beyond(self, glibc: str) -> list[str]:
        """What a system with nothing but this glibc lacks."""
        found = [name for name in self.libraries if name != LIBGCC]
        found += [f"the folder {folder}" for folder in self.folders]
        found += [f"glibc {self.glibc}"] if numbers(self.glibc) > numbers(glibc) else []
        found += [f"libgcc {self.libgcc}"] if numbers(self.libgcc) > LIBGCC_VERSION_MAX else []
        return found


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--glibc")
    arguments = parser.parse_args()
    readelf = ("env", "LC_ALL=C", "readelf", "--wide", "--dynamic", "--version-info", arguments.binary)
    needs = Needs(subprocess.run(readelf, check=True, stdout=subprocess.PIPE, text=True).stdout)
    if not arguments.glibc:
        print(needs.packages())
    elif beyond := needs.beyond(arguments.glibc):
        sys.exit(f"needs: {arguments.binary} does not run on every Linux: it needs {', '.join(beyond)}")


if __name__ == "__main__":
    main()
