"""The default StorageClass. Each claim gets a file system of its size in memory, which all nodes can reach."""

from pathlib import Path

from cluster.api import Object, Objects
from cluster.sources import quantity
from cluster.tools import run

CLASS = "standard"


def folder_of_claim(claim: Object) -> Path:
    """Where its files are, within the cluster."""
    return Path("/run/claims") / claim["metadata"]["uid"]


class Provisioner:
    """Registers the class. Kubernetes' own controller binds the volumes that `step` creates."""

    def __init__(self, objects: Objects) -> None:
        self.objects = objects
        self.provided: set[str] = set()
        metadata = {"name": CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        definition = {"metadata": metadata, "provisioner": "cluster.test/memory"}
        objects.api.request("POST", "/apis/storage.k8s.io/v1/storageclasses", definition)

    def step(self) -> None:
        """Creates a volume for each new claim."""
        for claim in self.objects.claims.objects.values():
            if claim["metadata"]["uid"] not in self.provided and claim["spec"].get("storageClassName") == CLASS:
                self._provide(claim)
                self.provided.add(claim["metadata"]["uid"])

    def _provide(self, claim: Object) -> None:
        folder, capacity = folder_of_claim(claim), claim["spec"]["resources"]["requests"]
        if not folder.exists():
            folder.mkdir(parents=True)
            # Like a new disk, it belongs to root and is not empty.
            run("mount", "-t", "tmpfs", "-o", f"size={quantity(capacity['storage']):.0f},mode=755", "tmpfs", folder)
            (folder / "lost+found").mkdir(0o700)
        spec = {
            "storageClassName": CLASS,
            "capacity": capacity,
            "accessModes": claim["spec"]["accessModes"],
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "hostPath": {"path": str(folder)},
        }
        self.objects.api.request("POST", "/api/v1/persistentvolumes", {"metadata": {"name": folder.name}, "spec": spec})
