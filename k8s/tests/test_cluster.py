"""The cluster does to pods what the other tests rely on."""

import errno
import socket

import pytest

from cluster import Cluster, eventually
from cluster.api import Object


def run_pod(cluster: Cluster, namespace: str, script: str, volumes: list[Object] | None = None, **more: Object) -> None:
    """The pod `p` in a new namespace, which also has the ConfigMap `c` and the Service `s`."""
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes or []]
    container = {"name": "p", "image": "machine", "command": ["sh", "-c", script], "volumeMounts": mounts} | more
    spec = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container], "volumes": volumes}
    service = {"selector": {"app": "p"}, "ports": [{"port": 80, "targetPort": 8000}]}
    cluster.create_namespace(namespace, "baseline")
    cluster.apply(
        namespace,
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"word": "first"}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s"}, "spec": service},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "labels": {"app": "p"}}, "spec": spec},
    )
    eventually("it has started", lambda: cluster.pods(namespace)[0]["status"]["phase"] != "Pending")


def has_said(cluster: Cluster, namespace: str, text: str) -> None:
    eventually(f"the pod says {text}", lambda: text in cluster.kubectl("logs", "-n", namespace, "p"))


def test_there_is_no_way_out(cluster: Cluster) -> None:
    assert {name.rstrip("0123456789") for _, name in socket.if_nameindex()} <= {"lo", "pod"}
    # Connecting a datagram socket looks for a route and sends nothing. The address is one for documentation.
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe, pytest.raises(OSError) as raised:
        probe.connect(("192.0.2.1", 9))
    assert raised.value.errno == errno.ENETUNREACH


def test_limits_and_a_root_that_is_read_only(cluster: Cluster) -> None:
    script = "cat /sys/fs/cgroup/cpu.max /sys/fs/cgroup/cpu/cpu.cfs_quota_us; touch /x; python3 -c 'b\"x\" * 10**8'"
    resources = {"limits": {"memory": "32Mi", "cpu": "700m"}}
    run_pod(cluster, "limits", script, resources=resources, securityContext={"readOnlyRootFilesystem": True})
    eventually("it is killed", lambda: cluster.warnings("limits") == ["p ended with exit code 137"])
    has_said(cluster, "limits", "70000")
    has_said(cluster, "limits", "Read-only file system")


def test_services_have_ports_files_change_and_the_grace_ends(cluster: Cluster) -> None:
    script = "python3 -m http.server -d /files 8000 & while sleep 0.2; do curl -sm 1 s/word; done"
    run_pod(cluster, "files", script, [{"name": "files", "configMap": {"name": "c"}}])
    has_said(cluster, "files", "first")
    cluster.kubectl("patch", "-n", "files", "configmap", "c", "--patch", '{"data": {"word": "second"}}')
    has_said(cluster, "files", "second")
    # The first process of a container ignores SIGTERM unless it handles it.
    cluster.kubectl("delete", "-n", "files", "pod", "p")
    assert cluster.warnings("files") == ["p did not end within its grace", "p ended with exit code 137"]
