"""The process that is the cluster. `Cluster` starts it in new namespaces, as their first process.

It ends when its standard input does, so also when the tests are killed. All its processes, links and mounts go with it.
Usage: python -m cluster.machine FOLDER BINARY
"""

import logging
import select
import sys
import threading
from pathlib import Path

from cluster import control_plane, images, logs, names, network
from cluster.api import Objects
from cluster.node import NODES, Node
from cluster.pod import STEP_SECONDS
from cluster.storage import Provisioner
from cluster.tools import run


def main(folder: Path, binary: Path) -> None:
    """Starts everything, says `ready`, and runs the nodes."""
    logging.basicConfig(format="%(asctime)s %(message)s")
    network.set_up_router()
    # For the state of ip, iptables, runc and etcd.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    objects = Objects(control_plane.start(folder))
    threading.Thread(target=names.serve, args=(objects,), daemon=True).start()
    threading.Thread(target=logs.serve, args=(objects, folder), daemon=True).start()
    nodes = [Node(name, objects, folder, images.known(binary)) for name in NODES]
    steps = {"storage": Provisioner(objects).step} | {f"node {node.name}": node.step for node in nodes}
    control_plane.start_proxy(folder, NODES[-1])
    print("ready", flush=True)
    try:
        while not select.select([sys.stdin], [], [], STEP_SECONDS)[0]:
            for name, step in steps.items():
                try:
                    step()
                except OSError as error:
                    logging.warning("%s: %s", name, error)
    finally:
        # Control groups would outlast the namespaces.
        for node in nodes:
            node.power_off()


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
