"""What a release has beside the binary, and the check that a binary runs on any Linux."""

import gzip
import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from bare import ARCHITECTURE, PACKAGES, VERSION, output
from chart import ROOT
from needs import Needs
from services import eventually


def test_each_command_has_a_page_and_is_completed(unpacked: Path) -> None:
    pages = "\n".join(output(unpacked / "bin/vivace", *group, "--help") for group in ([], ["admin"], ["stage"]))
    # The list has several lines, and ends at a hint in backticks.
    others = re.findall(r"[a-z-]+", pages.partition("\nMore: ")[2].partition("`")[0])
    commands = {*re.findall(r"^  ([a-z][a-z-]*) ", pages, re.MULTILINE), *others} - {"help"}
    assert {"trace", "query-frontend", "completions"} <= commands
    for command in [*commands, "access-new", "service-backup"]:
        page = gzip.decompress((unpacked / f"share/man/man1/vivace-{command}.1.gz").read_bytes()).decode()
        assert f".TH vivace-{command} 1" in page
    for script in ("bash-completion/completions/vivace", "zsh/site-functions/_vivace", "fish/vendor_completions.d/vivace.fish"):
        assert "query-frontend" in (unpacked / "share" / script).read_text()


def test_the_examples_of_settings_are_settings(unpacked: Path) -> None:
    examples = re.findall(r"^#(VIVACE_\w+)=(.*)", (unpacked / "share/doc/vivace/vivace.env").read_text(), re.MULTILINE)
    assert examples
    settings = output("env", "-i", *map("=".join, examples), unpacked / "bin/vivace", "config")
    assert all(f"\n{name}=" in settings for name, _ in examples)


def backtrace(binary: Path) -> str:
    """What the binary logs of a panic in the ingester."""
    ports = ("HTTP", "ADMIN", "GRPC", "DISTRIBUTOR_GRPC", "DISTRIBUTOR_HTTP")
    settings = {f"VIVACE_{port}_LISTEN": "127.0.0.1:0" for port in ports}
    settings |= {"RUST_BACKTRACE": "1", "VIVACE_FAIL_POINTS": "ingester.fetched=panic@1", "VIVACE_LOG_FORMAT": "json"}
    log, line = binary.with_name("log"), re.compile(r'^.*"backtrace".*\n', re.MULTILINE)
    with log.open("w") as file, subprocess.Popen((binary, "demo"), cwd=binary.parent, env=settings, stderr=file) as process:
        try:
            eventually(lambda: line.search(log.read_text()))
        finally:
            process.kill()
    return json.loads(line.search(log.read_text())[0])["backtrace"]


def test_backtraces_name_functions_if_the_symbol_file_is_beside_the_binary(unpacked: Path, tmp_path: Path) -> None:
    binary = Path(shutil.copy(unpacked / "bin/vivace", tmp_path))
    assert "vivace_ingester::" not in backtrace(binary)
    shutil.copy(PACKAGES / f"vivace-{VERSION}-linux-{ARCHITECTURE}.debug", tmp_path)
    assert "vivace_ingester::" in backtrace(binary)


def test_all_that_is_linked_is_listed_with_its_licence(unpacked: Path) -> None:
    components = json.loads((PACKAGES / f"vivace-{VERSION}-linux-{ARCHITECTURE}.cdx.json").read_text())["components"]
    names = {component["name"] for component in components}
    assert {"tokio", "parquet", "librdkafka", "jemalloc", "zstd", "aws-lc", "rust-std", "solid-js"} <= names
    assert not {"proptest", "protox", "serde_derive"} & names
    purls = [component["purl"] for component in components]
    assert len(set(purls)) == len(purls)
    has_own_openssl = "libssl.so" not in output("readelf", "--dynamic", unpacked / "bin/vivace")
    assert any(purl.startswith("pkg:generic/openssl@") for purl in purls) == has_own_openssl

    licences = (unpacked / "share/doc/vivace/THIRD-PARTY-LICENSES").read_text()
    for component in components:
        assert component["purl"].startswith("pkg:npm/") or f"\n{component['name']} {component['version']} (" in licences
    assert "Redistributions in binary form must reproduce" in licences


@pytest.mark.parametrize(
    ("line", "lacking"),
    [
        ("(NEEDED) Shared library: [libgcc_s.so.1]", []),
        ("(NEEDED) Shared library: [ld-linux-aarch64.so.1]", []),
        ("Name: GLIBC_2.3.4  Flags: none", []),
        ("(NEEDED) Shared library: [libstdc++.so.6]", ["libstdc++.so.6"]),
        ("(RPATH) Library rpath: [/build/lib]", ["the folder /build/lib"]),
        ("Name: GLIBC_2.28  Flags: none", ["glibc 2.28"]),
        ("Name: GCC_12.0.0  Flags: none", ["libgcc 12.0.0"]),
    ],
)
def test_what_an_old_system_lacks(line: str, lacking: list[str]) -> None:
    assert Needs(f"(NEEDED) Shared library: [libc.so.6]\nName: GLIBC_2.17\n{line}").beyond("2.17") == lacking


def test_a_program_of_this_system_does_not_run_on_any() -> None:
    done = subprocess.run((ROOT / "packaging/needs.py", "/bin/sh", "--glibc=2.17"), capture_output=True, text=True)
    assert done.returncode == 1 and "it needs glibc 2." in done.stderr
