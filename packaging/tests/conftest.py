"""The bare Debian, and the unpacked archive."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from bare import ARCHIVE, DEB, Machine, output
from needs import numbers
from services import eventually


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> str:
    # A binary for development needs the glibc of the machine that compiled it.
    glibc = re.search(r"libc6 \(>= (.*?)\)", output("dpkg-deb", "--field", DEB, "Depends"))[1]
    suite = "bookworm" if numbers(glibc) <= (2, 36) else "trixie"
    name = f"localhost/vivace-bare-debian:{suite}"
    if subprocess.run(("podman", "image", "exists", name)).returncode != 0:
        root = tmp_path_factory.mktemp("debian") / "root.tar"
        output("mmdebstrap", "--variant=apt", "--include=systemd", "--skip=output/dev", suite, root)
        output("podman", "import", root, name)
        root.unlink()
    return name


@pytest.fixture
def machine(image: str) -> Iterator[Machine]:
    started = Machine(image)
    try:
        eventually(lambda: started("systemctl is-active multi-user.target"))
        yield started
    finally:
        started.close()


@pytest.fixture(scope="session")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("archive")
    output("tar", "--extract", "--file", ARCHIVE, "--strip-components=1", "--directory", folder)
    return folder
