"""The volumes of a pod as folders. Files follow their ConfigMaps and Secrets, all at once as in a kubelet."""

import os
import shutil
import tempfile
from pathlib import Path

from cluster.api import Object
from cluster.sources import CannotStart, Sources
from cluster.storage import folder_of_claim

PROJECTED = ("projected", "secret", "configMap", "downwardAPI")
WRITABLE = ("emptyDir", "persistentVolumeClaim")


class Volume:
    """One volume of a pod."""

    def __init__(self, spec: Object, folder: Path, sources: Sources) -> None:
        self.spec, self.folder, self.sources = spec, folder, sources
        self.files: dict[str, bytes] | None = None
        self.token: bytes | None = None
        self.group: int | None = sources.pod["spec"].get("securityContext", {}).get("fsGroup")
        folder.mkdir(parents=True)
        folder.chmod(0o777)

    def refresh(self) -> None:
        """Writes the files if they have changed."""
        if "emptyDir" in self.spec:
            return
        if "persistentVolumeClaim" in self.spec:
            return self._attach(self.spec["persistentVolumeClaim"]["claimName"])
        kind = next((kind for kind in PROJECTED if kind in self.spec), None)
        if kind is None:
            raise CannotStart(f"volume {self.spec['name']}: this cluster has only {', '.join(WRITABLE + PROJECTED)}")
        parts = self.spec[kind]["sources"] if kind == "projected" else [{kind: self.spec[kind]}]
        files = {path: data for part in parts for path, data in self._read(part).items()}
        if files != self.files:
            self._write(files, self.spec[kind]["defaultMode"])
            self.files = files

    def _attach(self, name: str) -> None:
        if self.folder.is_symlink():
            return
        claim = self.sources.objects.claims.get(self.sources.namespace, name)
        if claim is None:
            raise CannotStart(f'persistentvolumeclaim "{name}" not found')
        self.folder.rmdir()
        self.folder.symlink_to(folder_of_claim(claim))
        if self.group is not None:
            os.chown(self.folder, 0, self.group)
            self.folder.chmod(0o2775)

    def _read(self, part: Object) -> dict[str, bytes]:
        [(kind, source)] = part.items()
        if kind == "serviceAccountToken":
            self.token = self.token or self._request_token(source)
            return {source["path"]: self.token}
        if kind == "downwardAPI":
            return {one["path"]: self.sources.field(one["fieldRef"]["fieldPath"]).encode() for one in source["items"]}
        if "items" not in source:
            return self.sources.data(kind, source)
        found = {one["path"]: self.sources.key(kind, source, one["key"]) for one in source["items"]}
        return {path: data for path, data in found.items() if data is not None}

    def _request_token(self, source: Object) -> bytes:
        account = self.sources.pod["spec"]["serviceAccountName"]
        path = f"/api/v1/namespaces/{self.sources.namespace}/serviceaccounts/{account}/token"
        wanted = {"spec": {"audiences": [source["audience"]] if "audience" in source else []}}
        return self.sources.objects.api.request("POST", path, wanted)["status"]["token"].encode()

    def _write(self, files: dict[str, bytes], mode: int) -> None:
        """Each file is a link into `..data`, which is a link to the newest version."""
        version, current = Path(tempfile.mkdtemp(prefix="..", dir=self.folder)), self.folder / "..data"
        version.chmod(0o755)
        for path, data in files.items():
            (version / path).parent.mkdir(parents=True, exist_ok=True)
            (version / path).write_bytes(data)
            (version / path).chmod(mode if self.group is None else mode | 0o440)
            os.chown(version / path, 0, self.group or 0)
        (self.folder / "..new").symlink_to(version.name)
        (self.folder / "..new").replace(current)
        for entry in version.iterdir():
            if not (self.folder / entry.name).is_symlink():
                (self.folder / entry.name).symlink_to(f"..data/{entry.name}")
        for entry in self.folder.iterdir():
            if not entry.is_symlink() and entry != version:
                shutil.rmtree(entry)
            elif not entry.exists():
                entry.unlink()
