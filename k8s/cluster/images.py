"""What stands for images: programs of this machine, with the folders that they need. Nothing is pulled."""

import os
import re
import shutil
import sys
from dataclasses import dataclass, field
from pathlib import Path

from cluster.tools import ROOT, TOOLS

LIBRARIES = ("/usr/lib", "/usr/lib64", "/lib", "/lib64")


@dataclass(frozen=True)
class Image:
    """The files of a container, and how it starts unless the pod says otherwise."""

    entrypoint: list[str]
    # What the container sees, and where that is on this machine.
    files: dict[str, Path]
    environment: dict[str, str] = field(default_factory=dict)
    user: int = 0


def name_of(reference: str) -> str:
    """`vivace` for `registry.example.com:5000/tracing/vivace:1.0`."""
    return re.split("[:@]", reference.rpartition("/")[2])[0]


def known(binary: Path) -> dict[str, Image]:
    """Images by name. Registry, tag and digest make no difference."""
    nginx, memcached = (TOOLS / "chart/nginx").resolve(), TOOLS / "memcached"
    settings = dict(re.findall(r"\b(VIVACE_\w+|SSL_CERT_FILE)=(\S+)", (ROOT / "Containerfile").read_text()))
    return {
        # Like the real image, it has no shell.
        "vivace": Image(
            ["/usr/bin/vivace"], _same(*LIBRARIES, "/etc/ssl/certs") | {"/usr/bin/vivace": binary}, settings, 10001
        ),
        "nginx-unprivileged": Image(
            [f"{nginx}/sbin/nginx", "-e", "stderr", "-c", "/etc/nginx/nginx.conf", "-g", "daemon off;"],
            _same(*LIBRARIES, nginx),
            user=101,
        ),
        "memcached": Image(
            ["/memcached/usr/bin/memcached"],
            _same(*LIBRARIES) | {"/memcached": memcached},
            {"LD_LIBRARY_PATH": "/memcached/libraries"},
            11211,
        ),
        "machine": _machine(),
    }


def _machine() -> Image:
    """For what surrounds Vivace: a shell, Java, Node and Python, with the tools in $TOOLS and the tests in $TESTS."""
    path = f"{TOOLS}/node/bin:{os.environ['PATH']}"
    programs = [Path(found).resolve() for name in ("java", "node") if (found := shutil.which(name, path=path))]
    programs.append(Path(sys.executable).resolve())
    homes = [program.parents[1] for program in programs]
    files = _same("/usr", "/bin", "/lib", "/lib64", "/etc", TOOLS, ROOT / "k8s/tests", *homes)
    path = ":".join([*(str(program.parent) for program in reversed(programs)), "/usr/bin", "/bin"])
    return Image([], files, {"PATH": path, "HOME": "/tmp", "TOOLS": str(TOOLS), "TESTS": str(ROOT / "k8s/tests")})


def _same(*paths: str | Path) -> dict[str, Path]:
    return {str(path): Path(path) for path in paths if Path(path).exists()}
