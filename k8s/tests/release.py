"""A release of the chart on the cluster."""

import itertools
import os
import re
from pathlib import Path
from typing import Any

from chart import CHART, helm
from cluster import Cluster, eventually, services
from cluster.api import Object
from cluster.waiting import PATIENCE, eventually_connects

Values = dict[str, Any]
# Where clients come to.
PORTS = {"distributor": 4318, "query-frontend": 3200, "gateway": 80}
WAIT = ("--wait", f"--timeout={PATIENCE}s")


def merged(first: Values, *others: Values) -> Values:
    """As Helm merges files of values: later ones win."""
    result = dict(first)
    for key, value in (item for other in others for item in other.items()):
        both = isinstance(value, dict) and isinstance(result.get(key), dict)
        result[key] = merged(result[key], value) if both else value
    return result


class Release:
    """The release `x` in a new namespace, which has the Secret `bucket`. Leaving the context deletes the namespace."""

    numbers = itertools.count(1)

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.namespace = cluster, f"tracing-{next(self.numbers)}"
        self.helm_version = "helm4"

    def __enter__(self) -> "Release":
        self.cluster.create_namespace(self.namespace)
        self.set_secret("bucket", services.S3_KEYS)
        return self

    def __exit__(self, *_: object) -> None:
        # pytest shows it if the test has failed.
        print(self.kubectl("get", "pods", "-o", "wide"), self.kubectl("get", "events", "--field-selector=type=Warning"))
        print(f"The logs are in {self.cluster.folder}/pods/{self.namespace}_*")
        for kind in ("deployments", "statefulsets"):
            self.cluster.api.request("DELETE", f"/apis/apps/v1/namespaces/{self.namespace}/{kind}")
        self.cluster.api.request("DELETE", f"/api/v1/namespaces/{self.namespace}")
        self.cluster.api.request("DELETE", f"/api/v1/namespaces/{self.namespace}/pods?gracePeriodSeconds=0")

    def own_topics(self) -> Values:
        """Values for topics and groups that no other test has, on the one broker."""
        topics = [f"TOPICS_{name}" for name in ("SPANS", "LEDGER", "OWNERS", "REJECTED", "USAGE")]
        groups = [f"{stage}_GROUP" for stage in ("INGESTER", "COMPACTOR", "METRICS_GENERATOR")]
        config = {f"VIVACE_{name}": f"{self.namespace}.{name.lower()}" for name in topics + groups}
        return {"topics": {"replication": 1, "partitions": 4}, "config": config}

    def values(self, **more: Any) -> Values:
        """The least values that work on this cluster, and these."""
        storage = {
            "url": f"s3://{services.BUCKET}/{self.namespace}",
            "endpoint": services.S3,
            "existingSecret": "bucket",
        }
        least = {"kafka": {"brokers": services.KAFKA}, "storage": storage, "probe": {"duration": "3s"}}
        return merged(self.own_topics(), least, more)

    def helm(self, command: str, *arguments: str | Path, values: Values | None = None, fails: bool = False) -> str:
        """What `helm COMMAND x ARGUMENTS` prints."""
        arguments = (command, "x", *arguments, f"--namespace={self.namespace}")
        environment = os.environ | self.cluster.environment
        done = helm(*arguments, version=self.helm_version, values=values, environment=environment)
        said = done.stdout + done.stderr
        assert (done.returncode != 0) == fails, said
        assert "PodSecurity" not in said, said
        return said

    def install(self, values: Values, chart: Path = CHART) -> None:
        """Installs, and waits until the pods are ready."""
        self.helm("install", chart, *WAIT, values=values)
        self.settle()

    def upgrade(self, values: Values, chart: Path = CHART) -> None:
        """Upgrades, and waits until the old pods are gone."""
        self.helm("upgrade", chart, *WAIT, values=values)
        self.settle()

    def roll_back(self) -> None:
        """Goes back by one revision, and waits until the old pods are gone."""
        self.helm("rollback", *WAIT)
        self.settle()

    def test(self) -> None:
        """`helm test` must succeed."""
        assert "Succeeded" in self.helm("test", f"--timeout={PATIENCE}s")

    def settle(self) -> None:
        """Waits until each workload has its pods, all new and ready, and no others."""

        def is_settled() -> bool:
            for kind in ("deployments", "statefulsets"):
                for one in self.cluster.api.request("GET", f"/apis/apps/v1/namespaces/{self.namespace}/{kind}")[
                    "items"
                ]:
                    status, name = one["status"], one["metadata"]["name"]
                    assert status.get("observedGeneration") == one["metadata"]["generation"], name
                    counts = {status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")}
                    assert counts == {one["spec"]["replicas"]}, f"{name} has {status}"
            return not any("deletionTimestamp" in pod["metadata"] for pod in self.cluster.pods(self.namespace))

        eventually("the release has settled", is_settled)
        # kube-proxy follows a moment later.
        for component, port in PORTS.items():
            if self.pods(component) or (component != "gateway" and self.pods("standalone")):
                # With TLS, the gateway has the port of HTTPS.
                offered = {one["port"] for one in self.service(component)["spec"]["ports"]}
                eventually_connects(self.address(component), port if port in offered else 443)

    def kubectl(self, *arguments: str | Path) -> str:
        """What kubectl prints in the namespace."""
        return self.cluster.kubectl(f"--namespace={self.namespace}", *arguments)

    def set_secret(self, name: str, data: dict[str, str]) -> None:
        """Creates or changes a Secret."""
        self.cluster.set_secret(self.namespace, name, data)

    def pods(self, component: str) -> list[Object]:
        """The ready pods of a component, such as `query-frontend`."""
        return self.cluster.ready_pods(self.namespace, f"app.kubernetes.io/component={component}")

    def service(self, component: str) -> Object:
        """The Service of a component that has an address, whatever the release calls it."""
        path = f"/api/v1/namespaces/{self.namespace}/services?labelSelector=app.kubernetes.io/component={component}"
        return next(one for one in self.cluster.api.request("GET", path)["items"] if one["spec"]["clusterIP"] != "None")

    def address(self, component: str) -> str:
        """The address of that Service."""
        return self.service(component)["spec"]["clusterIP"]

    def warnings(self) -> list[str]:
        """What went wrong with containers."""
        warnings = self.cluster.warnings(self.namespace)
        # The prober may send its first trace before the distributor listens, and sends the next one 10 seconds later.
        # If a test replaces it in between, it has proven nothing, and rightly says so with its exit code.
        failure = "prober ended with exit code 1"
        for log in self.cluster.folder.glob(f"pods/{self.namespace}_*/prober.log"):
            was_too_early = re.search("none of 1 traces was acknowledged: .*Connection refused", log.read_text())
            if was_too_early and failure in warnings:
                warnings.remove(failure)
        return warnings
