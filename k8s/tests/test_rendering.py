"""The chart renders objects that Kubernetes accepts, for every example, with Helm 3 and 4, on old and new clusters."""

import itertools

import pytest

import crd_schemas
import kubernetes_schemas
from chart import CHART, EXAMPLES, HELMS, KUBES, example, helm, render

OPERATORS = ("keda.sh", "monitoring.coreos.com", "gateway.networking.k8s.io", "kafka.strimzi.io", "cert-manager.io")


@pytest.mark.parametrize("version", HELMS)
@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_lint(path, version):
    done = helm("lint", "--strict", CHART, "--values", path, version=version)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("kube", KUBES)
@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_objects_are_valid(path, kube):
    found = []
    for thing in render(example(path.stem), kube).values():
        name = f"{thing['kind']} {thing['metadata']['name']}"
        if thing["apiVersion"].startswith(OPERATORS):
            found += [f"{name}: {problem}" for problem in crd_schemas.problems(thing)]
        else:
            found += [f"{name}: {problem}" for problem in kubernetes_schemas.problems(thing, kube)]
    assert not found, "\n".join(found)


def test_an_unknown_key_would_be_noticed() -> None:
    thing = render(example("minimal"))["Deployment", "querier"]
    thing["spec"]["template"]["spec"]["containers"][0]["imagee"] = "x"
    assert "imagee" in kubernetes_schemas.problems(thing, KUBES[0])[0]


@pytest.mark.matrix
@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_helm_3_and_4_agree(path):
    assert render(example(path.stem), version="helm3") == render(example(path.stem))


def test_rendering_twice_gives_the_same():
    arguments = ("template", "x", CHART, "--values", CHART / "ci/production.yaml")
    first, second = helm(*arguments), helm(*arguments)
    assert first.returncode == 0 and first.stdout == second.stdout


def test_the_examples_cover_all_kinds():
    kinds = set(itertools.chain(*([kind for kind, _ in render(example(path.stem))] for path in EXAMPLES)))
    assert kinds == {
        "BackendTLSPolicy",
        "Certificate",
        "ConfigMap",
        "CronJob",
        "Deployment",
        "GRPCRoute",
        "HTTPRoute",
        "HorizontalPodAutoscaler",
        "Ingress",
        "Job",
        "KafkaTopic",
        "NetworkPolicy",
        "PersistentVolumeClaim",
        "Pod",
        "PodDisruptionBudget",
        "PodMonitor",
        "PrometheusRule",
        "ScaledObject",
        "Service",
        "ServiceAccount",
        "ServiceMonitor",
        "StatefulSet",
        "TriggerAuthentication",
    }
