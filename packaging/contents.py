#!/usr/bin/env python3
"""The software of others in a binary: crates, the libraries in C that they bring, and the packages of the web page.
Prints it as an SBOM in CycloneDX's form, or prints its licences."""

import argparse
import json
import re
import subprocess
import sys
import urllib.parse
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Crate: the name of the library that it compiles, its licence, and the file with that.
LIBRARIES = {
    "aws-lc-sys": ("aws-lc", "ISC AND Apache-2.0 AND MIT AND BSD-3-Clause", "aws-lc/LICENSE"),
    "openssl-src": ("openssl", "Apache-2.0", "openssl/LICENSE.txt"),
    "libz-sys": ("zlib", "Zlib", "src/zlib/LICENSE"),
    "rdkafka-sys": ("librdkafka", "BSD-2-Clause", "librdkafka/LICENSES.txt"),
    "tikv-jemalloc-sys": ("jemalloc", "BSD-2-Clause", "jemalloc/COPYING"),
    "zstd-sys": ("zstd", "BSD-3-Clause", "zstd/LICENSE"),
}
# The headers that state a library's version. The other crates have it in their own version, after a plus.
VERSION_HEADERS = {"aws-lc": "aws-lc/include/openssl/base.h", "zlib": "src/zlib/zlib.h"}
HEADING = """\
Vivace is licensed under Apache-2.0. It contains the software below, under the licences that follow each group.
Those of the web page's packages are in the binary, which serves them: http://localhost:3200/assets/licenses.txt
"""


@dataclass
class Component:
    kind: str
    name: str
    version: str
    licence: str | None = None
    files: list[Path] = field(default_factory=list)

    def as_cyclonedx(self) -> dict[str, object]:
        purl = f"pkg:{self.kind}/{urllib.parse.quote(self.name)}@{urllib.parse.quote(self.version)}"
        licences = {"licenses": [{"expression": self.licence}]} if self.licence else {}
        return {"type": "library", "name": self.name, "version": self.version, "purl": purl} | licences


def output(*command: str) -> str:
    return subprocess.run(command, check=True, cwd=ROOT, stdout=subprocess.PIPE, text=True).stdout


def crates(target: str, shared: str) -> list[Component]:
    """The crates that are linked, and their libraries, but for those that the binary takes from the system."""
    features = () if "libssl.so" in shared else ("--features=vivace/own-openssl",)
    tree = ("cargo", "tree", "--locked", "--package=vivace", "--edges=normal,no-proc-macro", "--prefix=none")
    linked = set(re.findall(r"^(\S+) v(\S+)", output(*tree, f"--target={target}", *features), re.MULTILINE))
    metadata = output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={target}", *features)
    found = []
    for crate in json.loads(metadata)["packages"]:
        name, version, folder = crate["name"], crate["version"], Path(crate["manifest_path"]).parent
        is_linked = (name, version) in linked
        if is_linked and crate["source"]:
            files = sorted(file for file in folder.iterdir() if file.is_file() and LICENCE_FILE.match(file.name))
            found.append(Component("cargo", name, version, crate["license"].replace("/", " OR "), files))
        is_compiled = {"openssl-src": bool(features), "libz-sys": "libz.so" not in shared}.get(name, is_linked)
        if name in LIBRARIES and is_compiled:
            library, licence, file = LIBRARIES[name]
            said = (folder / VERSION_HEADERS[library]).read_text() if library in VERSION_HEADERS else version
            version = re.search(r'(?:(?:ZLIB_VERSION|NUMBER_STRING) "|\+(?:zstd\.)?)(\d+(?:\.\d+)+)', said)[1]
            found.append(Component("generic", library, version, licence, [folder / file]))
    return [*found, Component("generic", "rust-std", output("rustc", "--version").split()[1], "MIT OR Apache-2.0")]


def modules() -> list[Component]:
    """What the web page is made of, and with."""
    packages = json.loads((ROOT / "apps/web/app/package-lock.json").read_text())["packages"]
    found = {
        (path.split("node_modules/")[-1], package["version"]): package.get("license")
        for path, package in packages.items()
        if path and not {"dev", "optional", "devOptional"} & set(package)
    }
    return [Component("npm", name, version, licence) for (name, version), licence in found.items()]


def debian(packages: list[str]) -> list[Component]:
    distribution = output("sh", "-c", ". /etc/os-release && echo $ID").strip()
    version = ("dpkg-query", "--show", "--showformat=${Version}\n")
    return [Component(f"deb/{distribution}", name, output(*version, name).split()[0]) for name in packages]


def sbom(components: list[Component]) -> str:
    vivace = Component("generic", "vivace", output("scripts/version.sh").strip(), "Apache-2.0")
    head = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1}
    metadata = {"component": vivace.as_cyclonedx() | {"type": "application"}}
    return json.dumps(head | {"metadata": metadata, "components": [it.as_cyclonedx() for it in components]}, indent=1)


def licences(components: list[Component]) -> str:
    """Each text once, below all that it is for."""
    users = defaultdict(list)
    for component in components:
        texts = [file.read_text(errors="replace").strip() for file in component.files]
        if not texts and "Apache-2.0" in component.licence:
            texts = [(ROOT / "LICENSE").read_text().strip()]
        for text in texts or [f"Licensed under {component.licence}; its authors ship no text with it."]:
            users[text].append(f"{component.name} {component.version} ({component.licence})")
    rule = "=" * 80
    return "\n".join([HEADING, *("\n".join([rule, *names, rule, "", text, ""]) for text, names in users.items())])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=["sbom", "licences"])
    parser.add_argument("binary", type=lambda path: str(Path(path).resolve()))
    parser.add_argument("--debian", nargs="+", default=[], metavar="PACKAGE", help="installed ones that go with it")
    arguments = parser.parse_args()
    header = output("readelf", "--file-header", "--dynamic", arguments.binary)
    linked = crates(f"{'aarch64' if 'AArch64' in header else 'x86_64'}-unknown-linux-gnu", shared=header)
    text = licences(linked) if arguments.what == "licences" else sbom(linked + modules() + debian(arguments.debian))
    sys.stdout.buffer.write(f"{text}\n".encode())


if __name__ == "__main__":
    main()
