"""What variables and files of a pod are taken from: ConfigMaps, Secrets, and fields of the pod."""

import base64
import math
import re

from cluster.api import Object, Objects

UNITS = {"m": 1e-3, "": 1, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "Ti": 2**40}


class CannotStart(Exception):
    """Something that a container needs is missing, perhaps only for now."""


def quantity(text: str) -> float:
    """0.4 for `400m`, 1024 for `1Ki`."""
    number = text.rstrip("mkMGTKi")
    return float(number) * UNITS[text.removeprefix(number)]


class Sources:
    """The sources of one pod."""

    def __init__(self, objects: Objects, pod: Object, address: str) -> None:
        self.objects, self.pod, self.address = objects, pod, address
        self.namespace: str = pod["metadata"]["namespace"]

    def data(self, kind: str, reference: Object) -> dict[str, bytes]:
        """All keys of a `secret` or a `configMap`."""
        name = reference.get("secretName") or reference["name"]
        found = (self.objects.secrets if kind == "secret" else self.objects.config_maps).get(self.namespace, name)
        if found is None and not reference.get("optional"):
            raise CannotStart(f'{kind} "{name}" not found')
        found = found or {}
        texts, encoded = ({}, found.get("data")) if kind == "secret" else (found.get("data"), found.get("binaryData"))
        decoded = {key: base64.b64decode(value) for key, value in (encoded or {}).items()}
        return decoded | {key: value.encode() for key, value in (texts or {}).items()}

    def key(self, kind: str, reference: Object, key: str) -> bytes | None:
        """One key. None if it is missing and may be."""
        value = self.data(kind, reference).get(key)
        if value is None and not reference.get("optional"):
            raise CannotStart(f"no key {key} in {kind} {reference.get('secretName') or reference['name']}")
        return value

    def field(self, path: str) -> str:
        """A field such as `metadata.name` or `metadata.labels['team']`."""
        if path in ("status.podIP", "status.podIPs"):
            return self.address
        if entry := re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", path):
            return self.pod["metadata"].get(entry[1], {}).get(entry[2], "")
        part, name = path.split(".")
        return str(self.pod[part].get(name, ""))

    def environment(self, container: Object) -> dict[str, str]:
        """The variables of a container."""
        variables = {"HOSTNAME": self.pod["metadata"]["name"]}
        for source in container.get("envFrom", []):
            kind = "secret" if "secretRef" in source else "configMap"
            for name, data in self.data(kind, source[f"{kind}Ref"]).items():
                variables[source.get("prefix", "") + name] = data.decode()
        for variable in container.get("env", []):
            source = variable.get("valueFrom")
            value = self._value(container, source) if source else expanded(variable.get("value", ""), variables)
            if value is not None:
                variables[variable["name"]] = value
        return variables

    def _value(self, container: Object, source: Object) -> str | None:
        [(kind, reference)] = source.items()
        if kind == "fieldRef":
            return self.field(reference["fieldPath"])
        if kind == "resourceFieldRef":
            bound, resource = reference["resource"].split(".")
            amount = quantity(container["resources"][bound][resource])
            return str(math.ceil(amount / (quantity(reference.get("divisor", "1")) or 1)))
        value = self.key(kind.removesuffix("KeyRef"), reference, reference["key"])
        return None if value is None else value.decode()


def expanded(text: str, variables: dict[str, str]) -> str:
    """The text with the value of each `$(NAME)` that is known, and `$` for `$$`."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)
