"""What happens to a running installation. Throughout, each answer has each acknowledged span exactly once."""

import hashlib
import json
import urllib.request

import pytest
import yaml

from cluster import eventually
from load import Load, Refused
from release import Release, Values, merged

STAGES = ("distributor", "ingester", "querier", "query-frontend")
# Path and body of a request that needs a credential.
ASKED = {"distributor": ("/v1/traces", "{}"), "query-frontend": ("/api/search/tags", None)}


def values_of(release: Release, **more: Values) -> Values:
    """Blocks are stored often, so that spans are in all places that they can be in."""
    return merged(release.values(ingester={"config": {"VIVACE_INGESTER_BLOCK_AGE_MAX": "10s"}}), more)


def names(release: Release) -> set[str]:
    return {pod["metadata"]["name"] for stage in STAGES for pod in release.pods(stage)}


def partitions_served(release: Release) -> list[int]:
    """How many each ingester serves."""
    counts = []
    for pod in release.pods("ingester"):
        with urllib.request.urlopen(f"http://{pod['status']['podIP']}:3200/ready?detail", timeout=60) as answer:
            checks = json.load(answer)["checks"]
        counts.append(sum(one["state"] == "serving" for check in checks for one in check.get("partitions", [])))
    return sorted(counts)


def test_an_upgrade_and_a_rollback_replace_the_only_pod_of_each_stage(release: Release) -> None:
    release.install(values_of(release))
    with Load(release) as load:
        release.test()
        before = names(release)
        release.upgrade(values_of(release, image={"tag": "next"}, defaults={"replicas": 2}))
        assert len(names(release) - before) == 2 * len(STAGES)
        load.check()
        release.roll_back()
        assert len(names(release)) == len(STAGES)
        load.check()
    assert release.warnings() == []


@pytest.mark.parametrize("creator", ["job", pytest.param("start", marks=pytest.mark.nightly)])
def test_more_partitions_and_back(release: Release, creator: str) -> None:
    values = values_of(release, topics={"create": creator, "partitions": 2})
    release.install(values)
    with Load(release) as load:
        load.check()
        release.upgrade(merged(values, {"topics": {"partitions": 5}}))
        eventually("all partitions are served", lambda: partitions_served(release) == [5])
        load.check()
        # Kafka cannot remove partitions, so the pods of the old values must go on with all.
        release.roll_back()
        eventually("all partitions are served again", lambda: partitions_served(release) == [5])
        load.check()
    assert release.warnings() == []


def test_deployments_are_scaled_and_pods_are_killed(release: Release) -> None:
    release.install(values_of(release))
    with Load(release) as load:
        for replicas, shares in ((3, [1, 1, 2]), (1, [4])):
            release.kubectl("scale", f"--replicas={replicas}", "deploy/x-vivace-ingester", "deploy/x-vivace-querier")
            release.settle()
            eventually("the partitions are shared", lambda: partitions_served(release) == shares)
            load.check()
        assert release.warnings() == []

        # Queriers read the log meanwhile.
        release.cluster.kill(release.namespace, release.pods("ingester")[0]["metadata"]["name"])
        eventually("it is dead", lambda: release.warnings() == ["ingester ended with exit code 137"])
        load.check()
        eventually("it is back", lambda: partitions_served(release) == [4])
        load.check()


def test_a_node_is_lost(release: Release) -> None:
    def nodes() -> dict[str, list[str]]:
        return {stage: sorted(pod["spec"]["nodeName"] for pod in release.pods(stage)) for stage in STAGES}

    release.install(values_of(release, defaults={"replicas": 2}))
    assert nodes() == dict.fromkeys(STAGES, ["a", "b"]), "the chart spreads them"
    eventually("the partitions are shared", lambda: partitions_served(release) == [2, 2])
    with Load(release) as load:
        load.check()
        try:
            release.cluster.lose("b")
            eventually("all pods are replaced", lambda: nodes() == dict.fromkeys(STAGES, ["a", "a"]))
            # Until Kubernetes noticed, Services also led to the lost pods. Those that were reached had to answer.
            load.check(connections_may_fail=True)
        finally:
            release.cluster.restore("b")
        release.settle()
        load.check(connections_may_fail=True)
    assert release.warnings() == []


def test_a_token_is_replaced_in_its_secret_without_a_restart(release: Release) -> None:
    def allow(*tokens: str) -> None:
        hashes = [f"sha256:{hashlib.sha256(token.encode()).hexdigest()}" for token in tokens]
        file = yaml.safe_dump({"shop": {"secrets": hashes, "tenants": "all", "verbs": ["read", "write"]}})
        release.set_secret("access", {"credentials.yaml": file, "internal-token": "i" * 32})

    def is_allowed(token: str, component: str) -> bool:
        try:
            load.request(component, *ASKED[component], {"Authorization": f"Bearer {token}"})
        except Refused as refusal:
            assert str(refusal).startswith("401")
            return False
        return True

    secret = {"name": "access"}
    access = {"modes": ["tokens"], "existingSecret": "access", "internalToken": secret, "proberToken": secret}
    allow("old")
    release.install(values_of(release, access=access, config={"VIVACE_ACCESS_RELOAD": "1s"}, probe={"enabled": False}))
    before = names(release)
    with Load(release, {"Authorization": "Bearer old"}) as load:
        allow("old", "new")
        eventually("the new token works", lambda: all(is_allowed("new", component) for component in ASKED))
        load.headers = {"Authorization": "Bearer new"}
        load.check()
        allow("new")
        eventually("the old token is refused", lambda: not any(is_allowed("old", component) for component in ASKED))
        load.check()
    assert (names(release), release.warnings()) == (before, [])
