"""compose.yaml is valid, and its services work together, as far as their programs can be had without containers: Kafka,
an S3 server, Prometheus, a collector and Vivace."""

import json
import re
import subprocess
import time
import urllib.parse

import pytest
import yaml

from chart import ROOT
from services import COMPOSE, SERVICES, TOOLS, Services, eventually, fetch

DATA_SOURCES = yaml.safe_load((ROOT / "compose/grafana/datasources.yaml").read_text())["datasources"]
TRACE = "5b8efff798038103d269b633813fc60c"


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    with Services(tmp_path_factory.mktemp("compose")) as running:
        running.start_kafka()
        running.start_s3()
        running.start_prometheus()
        running.start_vivace()
        running.start_prober()
        running.start_collector()
        yield running


def test_the_file_is_valid():
    command = (TOOLS / "compose/bin/docker-compose", "--file", ROOT / "compose.yaml", "config", "--quiet")
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    for name, service in SERVICES.items():
        assert re.search(r":v?\d+\.\d+\.\d+", service["image"]), f"{name} is not pinned to a version"
        for volume in service.get("volumes", []):
            source = volume.split(":")[0]
            assert source in COMPOSE["volumes"] or (ROOT / source).exists(), f"{name}: no {source}"


def test_the_ports_of_zipkin_and_jaeger_are_published_on_request() -> None:
    def published(*files: str) -> set[tuple[str, int, str]]:
        options = [f"--file={ROOT / file}" for file in files]
        command = (TOOLS / "compose/bin/docker-compose", *options, "config", "--format=json")
        found = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)["services"]
        ports = [port for service in found.values() for port in service.get("ports", [])]
        assert all(int(port["published"]) == port["target"] for port in ports)
        return {(port["host_ip"], port["target"], port["protocol"]) for port in ports}

    listening = {
        ("127.0.0.1", int(address.split(":")[1]), "udp" if re.search("COMPACT|BINARY", name) else "tcp")
        for name, address in SERVICES["vivace"]["environment"].items()
        if name.endswith("_LISTEN")
    }
    assert len(listening) == 6
    assert published("compose.yaml", "compose/receivers.yaml") - published("compose.yaml") == listening


def test_versions_are_the_tested_ones():
    kafka = SERVICES["kafka"]["image"].split(":")[1]
    assert f"<version>{kafka}</version>" in (ROOT / "integration-tests/kafka/pom.xml").read_text()
    collector = SERVICES["collector"]["image"].split(":")[1]
    assert f"collector/otelcol v{collector}" in (ROOT / "compose/tests/collector/go.mod").read_text()


def test_a_span_goes_through_the_collector(services):
    times = {"startTimeUnixNano": "1800000000000000000", "endTimeUnixNano": "1800000000500000000"}
    span = {"traceId": TRACE, "spanId": "eee19b7ec3c1b174", "name": "hello", "kind": 2, **times}
    request = json.dumps({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}).encode()
    headers = {"Content-Type": "application/json"}
    eventually(lambda: fetch(f"http://{services.address('collector', 4318)}/v1/traces", data=request, headers=headers))
    found = eventually(lambda: fetch(f"http://{services.address('vivace', 3200)}/api/traces/{TRACE}"))
    assert "hello" in found


def test_a_span_of_zipkin_is_read_by_the_api_of_jaeger(services: Services) -> None:
    trace = "463ac35c9f6413ad48485a3953bb6124"
    span = {"traceId": trace, "id": trace[16:], "name": "from-zipkin", "localEndpoint": {"serviceName": "legacy"}}
    request = json.dumps([span | {"timestamp": time.time_ns() // 1000, "duration": 500}]).encode()
    url, headers = f"http://{services.address('vivace', 9411)}/api/v2/spans", {"Content-Type": "application/json"}
    eventually(lambda: fetch(url, data=request, headers=headers) == "")
    found = eventually(lambda: fetch(f"http://{services.address('vivace', 3200)}/jaeger/api/traces/{trace}"))
    assert json.loads(found)["data"][0]["spans"][0]["operationName"] == "from-zipkin"


def ask(services, query):
    """Whether Prometheus has an answer."""
    url = f"http://{services.address('prometheus', 9090)}/api/v1/query?query={urllib.parse.quote(query)}"
    return json.loads(fetch(url))["data"]["result"]


def test_prometheus_has_the_metrics(services):
    assert eventually(lambda: ask(services, "vivace_build_info"))
    # What the service map of Grafana asks for.
    assert eventually(lambda: ask(services, "traces_service_graph_request_total"))
    links = DATA_SOURCES[0]["jsonData"]["tracesToMetrics"]
    failed = eventually(lambda: ask(services, 'traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR"}'))
    for link in links["queries"]:
        query = link["query"].replace("$$__tags", f'service="{failed[0]["metric"]["service"]}"')
        assert eventually(lambda: ask(services, query)), link["name"]
    rules = json.loads(fetch(f"http://{services.address('prometheus', 9090)}/api/v1/rules"))["data"]["groups"]
    assert len(rules) == len(yaml.safe_load((ROOT / "k8s/charts/vivace/files/rules.yaml").read_text())["groups"])


def test_the_alerts_see_every_stage_and_the_prober(services: Services) -> None:
    assert eventually(lambda: len(ask(services, "namespace_stage:vivace_processes:count")) == 7)
    assert eventually(lambda: ask(services, "vivace_probe_found_by_search_total > 0"))


def test_the_status_has_owners_and_what_the_prober_measures(services):
    def complete():
        found = json.loads(fetch(f"http://{services.address('vivace', 3200)}/api/status/overview"))
        assert found["missing"] == []
        return found["queryableSeconds"] and all(row["owner"] for row in found["partitions"])

    assert eventually(complete)


def test_data_sources_name_each_other():
    known = {source["uid"] for source in DATA_SOURCES}
    assert set(re.findall(r"datasourceUid': '(\w+)'", str(DATA_SOURCES))) == known
    for source in DATA_SOURCES:
        assert re.match(r"http://(\w+):", source["url"])[1] in SERVICES


def test_the_collector_takes_the_documented_configuration(tmp_path):
    examples = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/guides/send-traces.md").read_text(), re.DOTALL)
    examples = [example for example in examples if "receivers:" in example]
    assert examples
    for example in examples:
        file = tmp_path / "config.yaml"
        file.write_text(example.replace("/var/lib/otelcol", str(tmp_path)))
        command = (TOOLS / "collector/otelcol", "validate", f"--config={file}")
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
