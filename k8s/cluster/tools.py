"""Where scripts/cluster-tools.sh puts programs, and how they are run."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / ".tools"
KUBERNETES = TOOLS / "chart/kubernetes/bin"
KUBECTL = TOOLS / "chart/helm4/bin/kubectl"
DEFINITIONS = TOOLS / "chart/definitions"


def run(*command: str | Path, text: str | None = None) -> str:
    """What a command prints when it reads `text`. If it fails, the error has what it said."""
    done = subprocess.run(command, input=text or "", capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout
