"""The name server of pods: IPv4 addresses of Services, and of the pods of those that are headless (RFC 1035)."""

import contextlib
import socket
import struct

from cluster.api import Objects
from cluster.network import GATEWAY

DOMAIN = "svc.cluster.local"
TYPE_A = b"\0\1"
AUTHORITATIVE_ANSWER, NO_SUCH_NAME = 0x8580, 3
HEADER_BYTES = 12


def resolver_settings(namespace: str) -> str:
    """/etc/resolv.conf of a pod."""
    return f"nameserver {GATEWAY}\nsearch {namespace}.{DOMAIN} {DOMAIN} cluster.local\noptions ndots:5\n"


def addresses(objects: Objects, name: str) -> list[str]:
    """The addresses of `SERVICE.NAMESPACE.svc.cluster.local`, or of one pod by its host name before that."""
    labels = name.removesuffix(f".{DOMAIN}").split(".")
    if not name.endswith(f".{DOMAIN}") or len(labels) not in (2, 3):
        return []
    *host, service_name, namespace = labels
    service = objects.services.get(namespace, service_name)
    if service is None:
        return []
    if not host and service["spec"].get("clusterIP", "None") != "None":
        return [service["spec"]["clusterIP"]]
    return [
        endpoint["addresses"][0]
        for (of_namespace, _), part in objects.endpoints.objects.items()
        if (of_namespace, part["metadata"]["labels"].get("kubernetes.io/service-name")) == (namespace, service_name)
        for endpoint in part.get("endpoints") or []
        if endpoint["conditions"].get("ready") and host in ([], [endpoint.get("hostname")])
    ]


def serve(objects: Objects) -> None:
    """Answers for ever."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((GATEWAY, 53))
        while True:
            query, client = server.recvfrom(512)
            # The pod that asked may be gone.
            with contextlib.suppress(OSError):
                server.sendto(_answer(objects, query), client)


def _answer(objects: Objects, query: bytes) -> bytes:
    labels, at = [], HEADER_BYTES
    while at < len(query) and (length := query[at]):
        labels.append(query[at + 1 : at + 1 + length].decode(errors="replace"))
        at += 1 + length
    # The empty label, type and class end it.
    question = query[HEADER_BYTES : at + 5]
    found = addresses(objects, ".".join(labels).lower())
    wanted = found if question[-4:-2] == TYPE_A else []
    # Each points to the name in the question, and lasts for a second.
    records = [struct.pack(">HHHIH", 0xC000 | HEADER_BYTES, 1, 1, 1, 4) + socket.inet_aton(one) for one in wanted]
    flags = AUTHORITATIVE_ANSWER | (0 if found else NO_SUCH_NAME)
    return query[:2] + struct.pack(">HHHHH", flags, 1, len(records), 0, 0) + question + b"".join(records)
