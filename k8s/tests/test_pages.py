"""What is made from the chart is up to date, and the manifests for kustomize work."""

import re
import subprocess

import pytest
import yaml

import kubernetes_schemas
import pages
from chart import HELMS, ROOT, TOOLS, container
from test_settings import environment_of, run


def test_generated_files_are_up_to_date():
    for file, text in pages.pages().items():
        assert file.read_text() == text, f"{file.name} is not up to date: run `make chart-pages`"
    assert len(list((pages.CHART / "files/dashboards").iterdir())) == len(pages.dashboards())


def test_the_image_is_built_with_the_tag_that_the_chart_pulls():
    version = yaml.safe_load((pages.CHART / "Chart.yaml").read_text())["appVersion"]
    text = (ROOT / "docs/reference/packages.md").read_text()
    assert set(re.findall(r"vivace:(\d[\w.-]*)", text)) == {version}


def test_every_value_is_documented():
    documented = pages.readme()
    for section in (
        "kafka.brokers",
        "defaults.autoscaling.behavior",
        "ingester",
        "metaMonitoring.podMonitor",
        "extraObjects",
    ):
        assert f"| `{section}` |" in documented


@pytest.mark.parametrize("version", HELMS)
def test_manifests_without_helm(version):
    command = [TOOLS / version / "bin/kubectl", "kustomize", ROOT / "k8s/kustomize/example"]
    objects = list(yaml.safe_load_all(subprocess.run(command, capture_output=True, text=True, check=True).stdout))
    for thing in objects:
        assert not kubernetes_schemas.problems(thing, "1.31.0")
        assert thing["metadata"]["namespace"] == "tracing"

    settings = next(thing["data"] for thing in objects if thing["metadata"]["name"].startswith("vivace-settings-"))
    deployments = {thing["metadata"]["name"]: thing["spec"] for thing in objects if thing["kind"] == "Deployment"}
    assert len(deployments) == 6 and deployments["vivace-ingester"]["replicas"] == 3
    for name, deployment in deployments.items():
        pod = deployment["template"]
        assert container(pod)["image"] == "registry.example.com/vivace:0.8.0"
        assert container(pod)["envFrom"][0]["configMapRef"]["name"].startswith("vivace-settings-")
        done = run("config", environment=tuple({**settings, **environment_of(pod)}.items()))
        assert done.returncode == 0, f"{name}: {done.stderr}"
        assert (settings | environment_of(pod))["VIVACE_ALLOWED_HOSTS"] == "*"
        assert name == "vivace-prober" or "VIVACE_LISTEN_IP=0.0.0.0" in done.stdout.splitlines()
        assert "VIVACE_KAFKA_BROKERS=kafka-0:9092,kafka-1:9092" in done.stdout.splitlines()
