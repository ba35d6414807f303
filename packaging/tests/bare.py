"""The packages under test, and containers of a Debian with nothing but apt and systemd."""

import json
import os
import re
import subprocess
import time
from pathlib import Path

from chart import ROOT
from services import PATIENCE, RUN


def output(*command: str | Path) -> str:
    """What a command prints. It has to succeed."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=3 * PATIENCE)
    assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}"
    return done.stdout


VERSION = output(ROOT / "scripts/version.sh").strip()
ARCHITECTURE = output("dpkg", "--print-architecture").strip()
PACKAGES = Path(os.environ["PACKAGES"])
DEB = PACKAGES / f"vivace_{VERSION}_{ARCHITECTURE}.deb"
ARCHIVE = PACKAGES / f"vivace-{VERSION}-linux-{ARCHITECTURE}.tar.gz"
TRACE = "5b8efff798038103d269b633813fc60c"


def documented(page: str, heading: str, block: int = 0, folder: str | None = "/packages") -> str:
    """A block of commands below a heading of a page in docs/, for root in a folder."""
    section = (ROOT / "docs" / page).read_text().split(f"# {heading}\n")[1]
    commands = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[block]
    commands = commands.replace("sudo ", "").replace("amd64", ARCHITECTURE)
    return f"cd {folder}; export DEBIAN_FRONTEND=noninteractive\n{commands}" if folder else commands


def first_span() -> str:
    """A request of OTLP in JSON."""
    now = time.time_ns()
    span = {"traceId": TRACE, "spanId": "eee19b7ec3c1b174", "name": "first-span"}
    span |= {"startTimeUnixNano": str(now - 500_000_000), "endTimeUnixNano": str(now)}
    return json.dumps({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})


class Machine:
    """A container in which systemd runs. It has a loopback of its own and no other network."""

    def __init__(self, image: str) -> None:
        # Without the first capability, systemd would silently start services outside of their sandbox. Without the second,
        # root could not read their variables.
        options = ["--detach", "--network=none", "--systemd=always", "--cap-add=SYS_ADMIN,SYS_PTRACE"]
        options += ["--security-opt=apparmor=unconfined", f"--volume={PACKAGES}:/packages:ro"]
        run = [word for word in RUN if not word.startswith(("--read-only", "--network"))]
        self.id = output(*run, *options, image, "/lib/systemd/systemd").strip()

    def __call__(self, script: str) -> str:
        """What a script prints that root runs there."""
        return output("podman", "exec", self.id, "bash", "-euo", "pipefail", "-c", script)

    def close(self) -> None:
        try:
            print(self("journalctl --unit 'vivace*' --lines 40"))
        finally:
            output("podman", "rm", "--force", "--time=0", self.id)


def curl(machine: Machine, arguments: str, variables: str = "") -> str:
    """The HTTP status that this machine's curl gets in the container's network, with the files in its /root."""
    process = output("podman", "inspect", "--format={{.State.Pid}}", machine.id).strip()
    # A port that listens only on 127.0.0.1 does not answer there.
    command = f"curl -sS --noproxy '*' --connect-to ::127.0.0.2: -o /dev/null -w '%{{http_code}}' {arguments}"
    return output("nsenter", f"--target={process}", "--net", "bash", "-ec", f"cd /proc/{process}/root/root\n{variables}\n{command}")


def refused(machine: Machine, command: str, code: int = 1) -> str:
    """What a command prints in /root. It has to exit with this code."""
    return machine(f'cd /root; code=0; {command.strip()} 2>&1 || code=$?; [ "$code" = {code} ]')
