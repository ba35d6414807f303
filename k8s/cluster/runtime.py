"""Runs one container by runc: its files, user and network, and its limits in a control group of its own."""

import json
import secrets
import subprocess
from dataclasses import dataclass
from pathlib import Path

from cluster.api import Object
from cluster.images import Image
from cluster.sources import CannotStart, Sources, expanded, quantity
from cluster.volumes import WRITABLE

CPU_PERIOD_MICROSECONDS = 100_000
SYSTEM_MOUNTS = [
    {"destination": "/proc", "type": "proc", "source": "proc"},
    {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
    {"destination": "/sys", "type": "sysfs", "source": "sysfs", "options": ["ro"]},
    # Vivace reads its limits here.
    {"destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup", "options": ["ro"]},
]


@dataclass(frozen=True)
class Sandbox:
    """What the containers of a pod share."""

    # It has resolv.conf, hosts, the folder `volumes`, and a log for each container.
    folder: Path
    network_namespace: str
    sources: Sources


class Process:
    """One run of a container."""

    def __init__(self, sandbox: Sandbox, container: Object, image: Image) -> None:
        self.name = f"vivace-test-{secrets.token_hex(6)}"
        config = _config(sandbox, container, image, self.name)
        bundle = sandbox.folder / self.name
        (bundle / "root/tmp").mkdir(parents=True)
        (bundle / "root/tmp").chmod(0o1777)
        (bundle / "config.json").write_text(json.dumps(config))
        with (sandbox.folder / f"{container['name']}.log").open("ab") as log:
            command = ["runc", "run", "--bundle", str(bundle), self.name]
            self.runc = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def exit_code(self) -> int | None:
        """None while it runs."""
        return self.runc.poll()

    def signal(self, name: str) -> bool:
        """Sends a signal such as `TERM`. False if the container is not there yet, or no longer."""
        return subprocess.run(["runc", "kill", self.name, name], capture_output=True).returncode == 0

    def execute(self, command: list[str], seconds: float) -> bool:
        """Whether a command succeeds in the container."""
        try:
            return not subprocess.run(
                ["runc", "exec", self.name, *command], capture_output=True, timeout=seconds
            ).returncode
        except subprocess.TimeoutExpired:
            return False


def _config(sandbox: Sandbox, container: Object, image: Image, name: str) -> Object:
    """In the form of the OCI runtime specification. No container has any capability."""
    pod = sandbox.sources.pod
    security = pod["spec"].get("securityContext", {}) | container.get("securityContext", {})
    user = security.get("runAsUser", image.user)
    if user == 0 and security.get("runAsNonRoot"):
        raise CannotStart("container has runAsNonRoot and image will run as root")
    variables = sandbox.sources.environment(container)
    command = container.get("command", image.entrypoint) + container.get("args", [])
    environment = {"PATH": "/usr/bin:/bin"} | image.environment | variables
    namespaces: list[Object] = [{"type": kind} for kind in ("pid", "mount", "ipc", "uts")]
    return {
        "ociVersion": "1.0.2",
        "hostname": pod["spec"].get("hostname", pod["metadata"]["name"])[:63],
        "root": {"path": "root", "readonly": security.get("readOnlyRootFilesystem", False)},
        "mounts": SYSTEM_MOUNTS + _mounts(sandbox, container, image),
        "process": {
            "args": [expanded(word, variables) for word in command],
            "env": [f"{key}={value}" for key, value in environment.items()],
            "cwd": container.get("workingDir", "/"),
            "user": {
                "uid": user,
                "gid": security.get("runAsGroup", 0),
                "additionalGids": [security["fsGroup"]] if "fsGroup" in security else [],
            },
            "capabilities": {},
            "noNewPrivileges": True,
        },
        "linux": {
            "namespaces": [*namespaces, {"type": "network", "path": sandbox.network_namespace}],
            # Relative, so that it is within the limits of the tests. runc removes it.
            "cgroupsPath": name,
            "resources": _limits(container.get("resources", {}).get("limits", {})),
        },
    }


def _mounts(sandbox: Sandbox, container: Object, image: Image) -> list[Object]:
    files = image.files | {f"/etc/{name}": sandbox.folder / name for name in ("resolv.conf", "hosts")}
    mounts = [(target, source, "ro") for target, source in files.items()]
    writable = {volume["name"] for volume in sandbox.sources.pod["spec"].get("volumes", []) if volume.keys() & WRITABLE}
    for mount in container.get("volumeMounts", []):
        source = sandbox.folder / "volumes" / mount["name"] / mount.get("subPath", "")
        mounts.append(
            (mount["mountPath"], source, "rw" if mount["name"] in writable and not mount.get("readOnly") else "ro")
        )
    # A folder comes before what is mounted in it.
    return [
        {"destination": target, "type": "bind", "source": str(source.resolve()), "options": ["bind", access]}
        for target, source, access in sorted(mounts)
    ]


def _limits(limits: dict[str, str]) -> Object:
    resources = {}
    if "memory" in limits:
        resources["memory"] = {"limit": int(quantity(limits["memory"]))}
    if "cpu" in limits:
        quota = round(quantity(limits["cpu"]) * CPU_PERIOD_MICROSECONDS)
        resources["cpu"] = {"quota": quota, "period": CPU_PERIOD_MICROSECONDS}
    return resources
