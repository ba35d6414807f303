"""The life of one pod on its node, and what the API server is told about it."""

import logging
import shutil
import threading
import time
from pathlib import Path

from cluster import names
from cluster.api import ApiError, Object, Objects, is_ready, now
from cluster.container import Container
from cluster.images import Image
from cluster.network import GATEWAY, Link
from cluster.runtime import Sandbox
from cluster.sources import CannotStart, Sources
from cluster.volumes import Volume

# Each new value of this annotation kills the processes of the pod.
KILL = "cluster.test/kill"
STEP_SECONDS = 0.2


def folder_of(cluster: Path, pod: Object) -> Path:
    """Where the files and logs of a pod are. They outlast it."""
    return cluster / "pods" / "{namespace}_{name}_{uid:.8}".format(**pod["metadata"])


class Pod(threading.Thread):
    """Runs a pod until it is deleted, or until `power_off`."""

    def __init__(self, pod: Object, objects: Objects, cluster: Path, images: dict[str, Image]) -> None:
        super().__init__(daemon=True)
        self.pod, self.objects, self.images = pod, objects, images
        self.namespace, self.uid = pod["metadata"]["namespace"], pod["metadata"]["uid"]
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{pod['metadata']['name']}"
        self.link, self.off = Link(), threading.Event()
        folder, sources = folder_of(cluster, pod), Sources(objects, pod, self.link.address)
        # After a loss of its node, a pod may start here again.
        shutil.rmtree(folder / "volumes", ignore_errors=True)
        folder.mkdir(parents=True, exist_ok=True)
        aliases = [f"{alias['ip']} {' '.join(alias['hostnames'])}" for alias in pod["spec"].get("hostAliases", [])]
        hosts = ["127.0.0.1 localhost", f"{self.link.address} {pod['metadata']['name']}", *aliases]
        (folder / "hosts").write_text("\n".join(hosts) + "\n")
        (folder / "resolv.conf").write_text(names.resolver_settings(self.namespace))
        spec, sandbox = pod["spec"], Sandbox(folder, self.link.namespace, sources)
        self.volumes = [Volume(one, folder / "volumes" / one["name"], sources) for one in spec.get("volumes", [])]
        first_policy = "Never" if spec["restartPolicy"] == "Never" else "OnFailure"
        self.first = [Container(one, first_policy, sandbox, self._warn) for one in spec.get("initContainers", [])]
        self.main = [Container(one, spec["restartPolicy"], sandbox, self._warn) for one in spec["containers"]]
        self.killed_by = pod["metadata"].get("annotations", {}).get(KILL)
        self.reported: Object = {}
        self.since: dict[str, tuple[bool, str]] = {}

    def power_off(self) -> None:
        """Ends it without a word to its peers or to the API server."""
        self.off.set()

    def run(self) -> None:
        try:
            while not self.off.wait(STEP_SECONDS):
                try:
                    if not self._step():
                        break
                except OSError as error:
                    logging.warning("%s: %s", self.path, error)
        finally:
            self.link.remove()
            for container in self.first + self.main:
                container.kill()

    def _step(self) -> bool:
        """False when the pod is gone."""
        current = self.objects.pods.get(self.namespace, self.pod["metadata"]["name"])
        if current is None or current["metadata"]["uid"] != self.uid:
            return False
        containers, grace = self.first + self.main, current["metadata"].get("deletionGracePeriodSeconds")
        if (asked := current["metadata"].get("annotations", {}).get(KILL)) != self.killed_by:
            self.killed_by = asked
            for container in containers:
                container.kill()
        if grace is None:
            self._start()
        for container in containers:
            if grace is not None:
                container.policy = "Never"
                container.stop(grace)
            container.step()
        is_over = grace is not None and not any(container.process for container in containers)
        self._report(current, is_over)
        if is_over:
            delete(self.objects, current)
        return not is_over

    def _start(self) -> None:
        due = [container for container in self.first if container.exit_code() != 0][:1] or self.main
        try:
            for volume in self.volumes:
                volume.refresh()
            for container in due:
                container.start(self.images)
        except CannotStart as problem:
            for container in due:
                if "waiting" in container.state:
                    container.state = {"waiting": {"reason": "CreateContainerConfigError", "message": str(problem)}}

    def _phase(self, is_over: bool) -> str:
        codes = [container.exit_code() for container in self.main]
        if all(code == 0 for code in codes):
            return "Succeeded"
        if is_over or None not in codes or any(container.exit_code() for container in self.first):
            return "Failed"
        return "Running" if all(container.runs for container in self.main) else "Pending"

    def _report(self, current: Object, is_over: bool) -> None:
        ready = all(container.ready for container in self.main)
        initialized = all(container.exit_code() == 0 for container in self.first)
        holds = {"PodScheduled": True, "Initialized": initialized, "ContainersReady": ready, "Ready": ready}
        status = {
            "phase": self._phase(is_over),
            "hostIP": GATEWAY,
            "podIP": self.link.address,
            "podIPs": [{"ip": self.link.address}],
            "conditions": [self._condition(kind, value) for kind, value in holds.items()],
            "initContainerStatuses": [container.status() for container in self.first],
            "containerStatuses": [container.status() for container in self.main],
        }
        # The controller of nodes writes the condition, too.
        if status != self.reported or is_ready(current) != ready:
            self.objects.api.request("PATCH", f"{self.path}/status", {"metadata": {"uid": self.uid}, "status": status})
            self.reported = status

    def _condition(self, kind: str, holds: bool) -> Object:
        if kind not in self.since or self.since[kind][0] != holds:
            self.since[kind] = (holds, now())
        return {"type": kind, "status": str(holds), "lastTransitionTime": self.since[kind][1]}

    def _warn(self, reason: str, message: str) -> None:
        """Makes an Event."""
        name = self.pod["metadata"]["name"]
        logging.warning("%s: %s", self.path, message)
        event = {
            "metadata": {"name": f"{name}.{time.time_ns():x}"},
            "involvedObject": {"kind": "Pod", "namespace": self.namespace, "name": name, "uid": self.uid},
            "source": {"component": "kubelet"},
            "type": "Warning",
            "reason": reason,
            "message": message,
            "lastTimestamp": now(),
        }
        try:
            self.objects.api.request("POST", f"/api/v1/namespaces/{self.namespace}/events", event)
        except ApiError as error:
            # A namespace that is being deleted takes nothing new.
            logging.warning("%s: no Event: %s", self.path, error)


def delete(objects: Objects, pod: Object) -> None:
    """Confirms that nothing of a deleted pod runs."""
    options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
    try:
        objects.api.request("DELETE", "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"]), options)
    except ApiError as error:
        # It is gone, or another one has its name.
        if error.code not in (404, 409):
            raise
