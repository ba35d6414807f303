"""The network of pods: each has a namespace, an address, and a link to the router, which is this namespace.

Packets for a pod that is gone get no answer, not even a refusal. That is the worst that real networks do.
"""

import ipaddress
import threading
from pathlib import Path

from cluster.tools import run

PODS, SERVICES = "10.77.0.0/16", "10.78.0.0/16"
# The router. It is also the address of the name server and of all nodes.
GATEWAY = "10.77.0.1"

_addresses = (address for address in ipaddress.ip_network(PODS).hosts() if str(address) != GATEWAY)
_lock = threading.Lock()


def set_up_router() -> None:
    """Makes a router of this network namespace, which must be a new one."""
    links = run("ip", "-brief", "address", "show", "up")
    if links:
        raise RuntimeError(f"the cluster needs a network namespace of its own, but this one has:\n{links}")
    _ip(
        "link set lo up",
        f"address add {GATEWAY}/32 dev lo",
        f"route add blackhole {PODS}",
        # Without a route, the packets of tests would not get as far as the rules of kube-proxy.
        f"route add {SERVICES} dev lo src {GATEWAY}",
    )
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


class Link:
    """The network of one pod. No address is used twice."""

    def __init__(self) -> None:
        with _lock:
            address = next(_addresses)
        self.address, self.name = str(address), f"pod{int(address) & 0xFFFF}"
        self.namespace = f"/run/netns/{self.name}"
        _ip(
            f"netns add {self.name}",
            f"link add {self.name} type veth peer name eth0 netns {self.name}",
            f"address add {GATEWAY}/32 dev {self.name}",
            f"link set {self.name} up",
            f"route add {address}/32 dev {self.name}",
        )
        own = ("link set lo up", f"address add {address}/32 dev eth0", "link set eth0 up")
        _ip(*own, f"route add default via {GATEWAY} dev eth0 onlink", options=("-netns", self.name))

    def remove(self) -> None:
        """Cuts the link. Processes that still run cannot tell their peers."""
        _ip(f"link delete {self.name}", f"netns delete {self.name}")


def _ip(*commands: str, options: tuple[str, ...] = ()) -> None:
    with _lock:
        run("ip", *options, "-batch", "-", text="\n".join(commands) + "\n")
