"""On the cluster: partitions are added by `helm upgrade` alone, and `helm rollback` is safe afterwards."""

import re
import urllib.request

import pytest

from cluster import eventually
from release import Release


def total(release: Release, component: str, port: int, metric: str) -> float:
    """The sum of a metric over the pods of a component."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    pages = [
        direct.open(f"http://{pod['status']['podIP']}:{port}/metrics", timeout=30).read()
        for pod in release.pods(component)
    ]
    found = re.findall(rf"^{metric} (\S+)$", b"".join(pages).decode(), re.MULTILINE)
    assert found, metric
    return sum(map(float, found))


@pytest.mark.nightly
@pytest.mark.parametrize("create", ["start", "job"])
def test_more_partitions_and_back(release: Release, create: str) -> None:
    def probed(name: str) -> float:
        return total(release, "prober", 3201, f"vivace_probe_{name}_total")

    def serves(partitions: int) -> None:
        eventually(
            "all partitions are served",
            lambda: total(release, "ingester", 3200, "vivace_ingester_partitions") == partitions,
        )
        counts, found = probed("counts"), probed("found_by_id")
        eventually("the prober goes on", lambda: probed("counts") > counts + 1 and probed("found_by_id") > found + 10)

    release.install(release.values(topics={"create": create, "partitions": 2}, probe={"rate": 2}))
    serves(2)
    release.upgrade(release.values(topics={"create": create, "partitions": 5}, probe={"rate": 2}))
    serves(5)
    release.roll_back()
    serves(5)
    assert {name: probed(name) for name in ("missing", "late", "twice", "miscounts") if probed(name)} == {}
    assert release.warnings() == []
