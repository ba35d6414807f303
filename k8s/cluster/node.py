"""One node: it says that it is there, and runs the pods that the scheduler gives to it."""

import logging
import threading
import time
from pathlib import Path

from cluster import logs
from cluster.api import Objects, now
from cluster.images import Image
from cluster.network import GATEWAY
from cluster.pod import STEP_SECONDS, Pod, delete

# While a node has this annotation, it has neither power nor network.
LOST = "cluster.test/lost"
# Two nodes in two zones, and one for what surrounds Vivace. Only pods that name that one run there.
NODES = ("a", "b", "services")
HEARTBEAT_SECONDS = 3
# Requests are not to keep pods of real installations from starting.
CAPACITY = {"cpu": "256", "memory": "1Ti", "ephemeral-storage": "1Ti", "pods": "500"}


class Node:
    """Registers a node. `step` does what is due."""

    def __init__(self, name: str, objects: Objects, folder: Path, images: dict[str, Image]) -> None:
        self.name, self.objects, self.folder, self.images = name, objects, folder, images
        self.pods: dict[str, Pod] = {}
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": name, "kubernetes.io/os": "linux"}
        taints = [{"key": "services", "effect": "NoSchedule"}] if name == "services" else []
        status = {
            "capacity": CAPACITY,
            "addresses": [{"type": "InternalIP", "address": GATEWAY}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": logs.PORT}},
        }
        node = {"metadata": {"name": name, "labels": labels}, "spec": {"taints": taints}, "status": status}
        objects.api.request("POST", "/api/v1/nodes", node)
        threading.Thread(target=self._beat, daemon=True).start()

    def step(self) -> None:
        """Starts the pods that are new."""
        if self._is_lost():
            return self.power_off()
        here = {
            pod["metadata"]["uid"]: pod
            for pod in self.objects.pods.objects.values()
            if pod["spec"].get("nodeName") == self.name
        }
        self.pods = {uid: pod for uid, pod in self.pods.items() if uid in here or pod.is_alive()}
        for uid, pod in here.items():
            if uid in self.pods:
                continue
            if "deletionTimestamp" in pod["metadata"]:
                delete(self.objects, pod)
            elif pod["status"]["phase"] not in ("Succeeded", "Failed"):
                self.pods[uid] = Pod(pod, self.objects, self.folder, self.images)
                self.pods[uid].start()

    def power_off(self) -> None:
        """Ends all pods at once."""
        for pod in self.pods.values():
            pod.power_off()
        for pod in self.pods.values():
            pod.join()
        self.pods = {}

    def _is_lost(self) -> bool:
        node = self.objects.nodes.get("", self.name)
        return node is not None and LOST in node["metadata"].get("annotations", {})

    def _beat(self) -> None:
        while True:
            if self._is_lost():
                time.sleep(STEP_SECONDS)
                continue
            ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "lastHeartbeatTime": now()}
            try:
                self.objects.api.request(
                    "PATCH", f"/api/v1/nodes/{self.name}/status", {"status": {"conditions": [ready]}}
                )
            except OSError as error:
                logging.warning("no heartbeat of node %s: %s", self.name, error)
            time.sleep(HEARTBEAT_SECONDS)
