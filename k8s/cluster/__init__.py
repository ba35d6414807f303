"""A Kubernetes for tests, on one machine and in a network of its own that has no way out. It needs root.

etcd, API server, controllers, scheduler and kube-proxy are Kubernetes' own, and runc runs the containers. This package
stands in for kubelets, network plugin, name server, disks and registry. docs/design/kubernetes.md says how far.

    with Cluster(folder, binary) as cluster:
        services.start(cluster)    # Kafka and MinIO
        cluster.create_namespace("tracing")
        cluster.kubectl("get", "pods", "--all-namespaces")

In pytest, these are the fixtures `cluster` and `release` of k8s/tests/conftest.py. By hand: scripts/cluster.sh shell.
"""

from cluster.handle import Cluster
from cluster.waiting import eventually

__all__ = ["Cluster", "eventually"]
