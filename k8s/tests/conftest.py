"""The markers that choose a test's lane, and the fixtures of tests on the cluster, which each have a namespace in it."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from chart import HELMS, KUBES, VIVACE
from cluster import Cluster, services
from cluster.certificates import Authority
from release import Release


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    for item in items:
        if "cluster" in item.fixturenames:
            item.add_marker("cluster")
        if item.path.name.startswith("test_migration"):
            item.add_marker("migration")
        if is_for_an_older_version(item):
            item.add_marker("matrix")


def is_for_an_older_version(item: pytest.Function) -> bool:
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return parameters.get("version") in HELMS[:-1] or parameters.get("kube") in KUBES[:-1]


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Kubernetes, with the kinds of the operators. From now on, tests reach no other network."""
    with Cluster(tmp_path_factory.mktemp("cluster"), Path(VIVACE)) as started:
        started.define_operators()
        yield started


@pytest.fixture(scope="session")
def authority(cluster: Cluster) -> Authority:
    """Starts Kafka and MinIO. It has signed Kafka's certificate."""
    return services.start(cluster)


@pytest.fixture
def release(cluster: Cluster, authority: Authority) -> Iterator[Release]:
    """A release that is not installed yet, in a namespace with Pod Security "restricted"."""
    with Release(cluster) as empty:
        yield empty
