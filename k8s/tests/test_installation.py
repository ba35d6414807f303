"""Helm 3 and 4 install, change and remove the chart, and Kubernetes accepts all that the chart makes."""

from pathlib import Path

import pytest
import yaml

from chart import CHART, EXAMPLES, HELMS, render
from cluster import eventually
from release import Release

KINDS = "deployments,statefulsets,cronjobs,services,configmaps,serviceaccounts,poddisruptionbudgets,networkpolicies"


def installed(release: Release) -> set[str]:
    """The release's objects, as `kind/name`."""
    return set(release.kubectl("get", KINDS, "--selector=app.kubernetes.io/instance=x", "-o", "name").split())


@pytest.mark.parametrize("version", [HELMS[0], pytest.param(HELMS[1], marks=pytest.mark.nightly)])
def test_a_release_from_installation_to_removal(release: Release, version: str) -> None:
    release.helm_version = version
    release.install(release.values())
    first = installed(release)
    assert "deployment.apps/x-vivace-ingester" in first

    on = {"enabled": True}
    release.upgrade(release.values(memcached=on, gateway=on, networkPolicy=on, topics={"create": "job"}))
    assert "statefulset.apps/x-vivace-memcached" in installed(release)
    assert release.kubectl("get", "jobs", "-o", "name") == "", "it is removed when it is done"
    release.test()

    release.roll_back()
    assert installed(release) == first
    release.helm("uninstall")
    assert installed(release) == set()
    eventually("all pods have ended", lambda: not release.cluster.pods(release.namespace))
    assert release.warnings() == []


@pytest.mark.parametrize("file", EXAMPLES, ids=lambda file: file.stem)
def test_kubernetes_accepts_the_examples(release: Release, file: Path) -> None:
    """Also by the rules of Pod Security and of the operators. This cluster lacks IPv6 and some of their kinds."""
    objects = [
        thing | {"metadata": thing["metadata"] | {"namespace": release.namespace}}
        for (kind, _), thing in render(yaml.safe_load(file.read_text()), kube="1.34.0").items()
        # A pod needs its account to exist; its template is that of the Deployments.
        if kind not in ("KafkaTopic", "Certificate", "BackendTLSPolicy", "Pod")
        and "IPv6" not in thing.get("spec", {}).get("ipFamilies", [])
    ]
    strictly = ("--dry-run=server", "--validate=strict", "--warnings-as-errors")
    said = release.cluster.kubectl("create", *strictly, "-f", "-", text=yaml.safe_dump_all(objects))
    assert said.count("created") == len(objects)


def test_upgrades_that_cannot_work_are_noticed(release: Release) -> None:
    """Selectors are immutable: this is what a change of names in the chart would do to users."""
    values = release.values(fullnameOverride="v", defaults={"replicas": 0}, probe={"enabled": False})
    release.helm("install", CHART, values=values)
    assert "field is immutable" in release.helm("upgrade", CHART, values=values | {"nameOverride": "other"}, fails=True)
