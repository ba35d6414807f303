"""Starts and ends a cluster, and has what tests do to it."""

import contextlib
import ctypes
import os
import secrets
import subprocess
import sys
from pathlib import Path

import yaml

from cluster.api import Api, Object, is_ready
from cluster.node import LOST
from cluster.pod import KILL, folder_of
from cluster.tools import DEFINITIONS, KUBECTL, KUBERNETES, ROOT, run
from cluster.waiting import PATIENCE, eventually

NEW_NAMESPACES = ("unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc")
CLONE_NEWNET = 0x40000000


class Cluster(contextlib.ExitStack):
    """A cluster whose image `vivace` is `binary`. `folder` gets its logs, those of containers below `pods`.

    Within the context, this thread is in the cluster's network, and so are the threads and programs that it starts.
    They reach the addresses of pods and Services, and nothing else.
    """

    def __init__(self, folder: Path, binary: Path) -> None:
        super().__init__()
        self.folder, self.binary = folder.resolve(), binary.resolve()
        # For helm and kubectl.
        self.environment = {
            "PATH": f"{KUBECTL.parent}:{os.environ['PATH']}",
            "KUBECONFIG": str(self.folder / "kubeconfig"),
            "HOME": str(self.folder),
        }

    def __enter__(self) -> "Cluster":
        if os.geteuid() != 0 or not KUBERNETES.exists() or not self.binary.exists():
            raise RuntimeError(f"the cluster needs root, its tools and {self.binary}: use scripts/cluster.sh")
        with contextlib.ExitStack() as started:
            log = started.enter_context((self.folder / "machine.log").open("w"))
            command = [*NEW_NAMESPACES, sys.executable, "-m", "cluster.machine", self.folder, self.binary]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            # In a session of its own, Ctrl-C does not keep it from tidying up.
            machine = subprocess.Popen(command, cwd=ROOT / "k8s", start_new_session=True, umask=0o022, **pipes)
            if started.enter_context(machine).stdout.readline() != b"ready\n":
                raise RuntimeError(f"the cluster did not start:\n{(self.folder / 'machine.log').read_text()}")
            started.callback(_enter_network, started.enter_context(open("/proc/thread-self/ns/net")).fileno())
            with open(f"/proc/{machine.pid}/ns/net") as network:
                _enter_network(network.fileno())
            self.api, self.namespaces = Api(self.folder), f"/proc/{machine.pid}/ns"
            self.push(started.pop_all())
        return self

    def kubectl(self, *arguments: str | Path, text: str | None = None) -> str:
        """What kubectl prints. It must succeed."""
        own = (f"--kubeconfig={self.folder}/kubeconfig", f"--cache-dir={self.folder}/cache")
        return run(KUBECTL, *own, *arguments, text=text)

    def apply(self, namespace: str, *objects: Object) -> None:
        """Creates or changes objects."""
        self.kubectl("apply", "--server-side", "-n", namespace, "-f", "-", text=yaml.safe_dump_all(objects))

    def create_namespace(self, name: str, security: str = "restricted") -> None:
        """Creates a namespace that enforces a level of Pod Security."""
        labels = {f"pod-security.kubernetes.io/{mode}": security for mode in ("enforce", "warn")}
        self.api.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        account = f"/api/v1/namespaces/{name}/serviceaccounts/default"
        eventually("the namespace has its account", lambda: self.api.request("GET", account))

    def set_secret(self, namespace: str, name: str, data: dict[str, str]) -> None:
        """Creates or changes a Secret."""
        self.apply(namespace, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})

    def define_operators(self) -> None:
        """Adds the kinds of the Gateway API, KEDA and the Prometheus operator. Nothing acts on their objects."""
        self.kubectl("apply", "--server-side", "-f", DEFINITIONS)
        self.kubectl("wait", "--for=condition=Established", f"--timeout={PATIENCE}s", "crd", "--all")

    def pods(self, namespace: str, labels: str = "") -> list[Object]:
        """The pods that have these labels, such as `app=kafka`."""
        return self.api.request("GET", f"/api/v1/namespaces/{namespace}/pods?labelSelector={labels}")["items"]

    def ready_pods(self, namespace: str, labels: str = "") -> list[Object]:
        """Those of them that get requests."""
        staying = [pod for pod in self.pods(namespace, labels) if "deletionTimestamp" not in pod["metadata"]]
        return [pod for pod in staying if is_ready(pod)]

    def address(self, namespace: str, service: str) -> str:
        """The address of a Service. Only pods can resolve its name."""
        return self.api.request("GET", f"/api/v1/namespaces/{namespace}/services/{service}")["spec"]["clusterIP"]

    def warnings(self, namespace: str) -> list[str]:
        """What went wrong with containers: exit codes but 0, restarts by probes, ends by SIGKILL after the grace."""
        path = f"/api/v1/namespaces/{namespace}/events?fieldSelector=source=kubelet"
        return [event["message"] for event in self.api.request("GET", path)["items"]]

    def kill(self, namespace: str, pod: str) -> None:
        """Lets the node send SIGKILL to the containers of a pod. They restart in place."""
        self._annotate(f"/api/v1/namespaces/{namespace}/pods/{pod}", KILL, secrets.token_hex(4))

    def execute(self, pod: Object, *command: str) -> str:
        """Stands in for `kubectl exec`: what a command prints in the container that started last. It must succeed."""
        config = max(folder_of(self.folder, pod).glob("*/config.json"), key=os.path.getmtime)
        enter = ("nsenter", f"--mount={self.namespaces}/mnt", f"--pid={self.namespaces}/pid_for_children")
        return run(*enter, "runc", "exec", config.parent.name, *command)

    def lose(self, node: str) -> None:
        """Takes power and network from node `a` or `b`. Kubernetes has to notice by itself."""
        self._annotate(f"/api/v1/nodes/{node}", LOST, "true")

    def restore(self, node: str) -> None:
        """Gives them back."""
        self._annotate(f"/api/v1/nodes/{node}", LOST, None)

    def _annotate(self, path: str, name: str, value: str | None) -> None:
        self.api.request("PATCH", path, {"metadata": {"annotations": {name: value}}})


def _enter_network(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "failed to enter a network namespace")
