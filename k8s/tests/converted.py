"""Runs migrate.py as a user does, and starts the binary with what it wrote."""

import contextlib
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from chart import ROOT, VIVACE

# Seconds that a start may take on a busy machine.
PATIENCE = 120


@dataclass
class Result:
    code: int
    report: str
    settings: dict[str, str]


def convert_file(folder: Path, text: str, *arguments: str, **variables: str) -> Result:
    """Converts a tempo.yaml into the folder `vivace`, and reads the settings as a shell does."""
    (folder / "tempo.yaml").write_text(text)
    command = [sys.executable, str(ROOT / "k8s/migrate.py"), "tempo.yaml", "--output", "vivace", *arguments]
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
    assert "Traceback" not in done.stderr and not done.stdout, done.stderr

    settings = {}
    if done.returncode != 1:
        script = "set -ea; . vivace/vivace.env; env -0 -u PWD -u SHLVL -u _"
        listed = subprocess.check_output(["sh", "-c", script], cwd=folder, env={}, text=True)
        settings = dict(entry.split("=", 1) for entry in listed.split("\0") if entry)
    return Result(done.returncode, " ".join(done.stderr.split()), settings)


def vivace(settings: dict[str, str], *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([VIVACE, *arguments], env=settings, capture_output=True, text=True, check=False)


@contextlib.contextmanager
def started(settings: dict[str, str], folder: Path) -> Iterator[dict[str, str]]:
    """A healthy server with these settings, but on free ports of loopback. Yields the settings in use."""
    assert not [name for name in settings if name.endswith(("_URL", "_BROKERS"))], "it would call another server"
    always = [f"VIVACE_{port}_LISTEN" for port in ("ADMIN", "GRPC", "DISTRIBUTOR_GRPC", "DISTRIBUTOR_HTTP")]
    opened = [name for name, value in settings.items() if name.endswith("_LISTEN") and value != "off"]
    local = settings | dict.fromkeys(always + opened, "127.0.0.1:0") | {"VIVACE_DATA_DIR": str(folder / "data")}
    # The chart's prober is not there.
    local.pop("VIVACE_QUERY_FRONTEND_STATUS_SOURCES", None)

    # A socket that is bound, but does not listen, keeps the port for the server.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        local["VIVACE_HTTP_LISTEN"] = f"127.0.0.1:{reserved.getsockname()[1]}"
        with subprocess.Popen([VIVACE], env=local, cwd=folder) as server:
            try:
                deadline = time.monotonic() + PATIENCE
                while (health := vivace(local, "health")).returncode != 0:
                    assert server.poll() is None and time.monotonic() < deadline, health.stderr
                    time.sleep(0.1)
                yield local
            finally:
                server.kill()
