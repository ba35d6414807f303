"""What the chart renders for one pod. test_standalone_life.py runs it."""

import pytest

from chart import container, example, minimal, pods, refusal, render, variables
from trees import Values, having, notes

ONE = {"standalone": {"enabled": True}}
COMPONENT = "app.kubernetes.io/component"
STAGES = ["compactor", "distributor", "ingester", "metrics-generator", "querier", "query-frontend"]


def pod_of(values: Values) -> Values:
    return pods(render(values))["StatefulSet", "standalone"]


def test_the_volume_is_limited_and_kept() -> None:
    claim = render(example("standalone"))["PersistentVolumeClaim", "data"]
    assert (claim["spec"]["storageClassName"], claim["spec"]["resources"]["requests"]["storage"]) == ("ssd", "10Gi")
    assert claim["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert variables(pod_of(example("standalone")))["VIVACE_DISK_LIMIT"] == "8192MiB"

    own = having(ONE, {"persistence.existingClaim": "mine"})
    assert ("PersistentVolumeClaim", "data") not in render(own)
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "mine"}} in pod_of(own)["spec"]["volumes"]
    assert variables(pod_of(own))["VIVACE_DISK_LIMIT"] == "80%"


@pytest.mark.parametrize("file", ["secure", "receivers"])
def test_the_pod_has_all_that_the_stages_have_apart(file: str) -> None:
    values = having(example(file), {"defaults": {}, "keda": {}, "prometheusRule.enabled": True})
    apart, together, pod = render(values), render(values | ONE), pod_of(values | ONE)
    for (_, name), stage in pods(apart).items():
        if name in STAGES:
            missing = {name for name, _ in variables(stage).items() - variables(pod).items()}
            assert missing <= {"VIVACE_QUERY_FRONTEND_QUERIERS", "VIVACE_QUERY_FRONTEND_STATUS_SOURCES"}
            for key in ("ports", "volumeMounts"):
                assert [one for one in container(stage)[key] if one not in container(pod)[key]] == []
    for (kind, name), thing in apart.items():
        if name.removesuffix("-discovery") not in STAGES and kind not in ("PrometheusRule", "ServiceMonitor"):
            assert together[kind, name] == thing


def test_clients_and_prometheus_reach_the_pod() -> None:
    objects = render(example("standalone"))
    services = {name: thing for (kind, name), thing in objects.items() if kind == "Service" and name != "prober"}
    assert {service["spec"]["selector"][COMPONENT] for service in services.values()} == {"standalone"}
    ports = {name: {port["port"] for port in service["spec"]["ports"]} for name, service in services.items()}
    assert (ports["distributor"], ports["query-frontend"]) == ({4317, 4318, 9411}, {3200, 9095})

    allowed = {port["port"] for port in objects["NetworkPolicy", "standalone"]["spec"]["ingress"][1]["ports"]}
    assert allowed == {"grpc-otlp", "http-otlp", "zipkin", "http-metrics", "grpc"}
    [skipped] = objects["ServiceMonitor", ""]["spec"]["selector"]["matchExpressions"]
    assert [name for name in services if 3200 in ports[name] and name not in skipped["values"]] == ["standalone"]
    expected = objects["PrometheusRule", ""]["spec"]["groups"][0]["rules"]
    assert [rule["labels"]["stage"] for rule in expected if "stage" in rule["labels"]] == ["prober", *STAGES]


def test_settings_of_stages_apply_and_their_pod_values_get_a_note() -> None:
    changes = {
        "defaults.config": {"VIVACE_A": 1, "VIVACE_B": 1, "VIVACE_C": 1},
        "ingester": {"config": {"VIVACE_B": 2, "VIVACE_C": 2}, "replicas": 2},
        "standalone.config": {"VIVACE_C": 3, "VIVACE_INGESTER_ROWS_MAX": 1000},
        "queryFrontend.service.type": "LoadBalancer",
        "access.checkedByProxy": True,
        "topics.partitions": 8,
    }
    found = variables(pod_of(having(ONE, changes)))
    assert [found[f"VIVACE_{name}"] for name in "ABC"] == ["1", "2", "3"]
    assert found["VIVACE_QUERY_FRONTEND_STATUS_ENABLED"] == "false"
    idle = [line.split()[1] for line in notes(having(ONE, changes)).splitlines() if "changes nothing" in line]
    assert idle == ["ingester.replicas", "topics"]
    assert "NOTE" not in notes(ONE) + notes(example("standalone"))
    assert "persistence changes nothing" in notes(minimal(persistence={"size": "5Gi"}))


@pytest.mark.parametrize(
    "key, value, text",
    [
        ("standalone.replicas", 2, "must be 1"),
        ("standalone.persistence.size", "5Gi", "to the top level"),
        ("compactor.enabled", False, "always runs this stage"),
        ("persistence.size", "20GB", "Write at least 1Gi"),
        ("kafka.brokers", "kafka:9092", "storage.url is missing"),
        ("topics.create", "strimzi", "needs kafka.brokers"),
        ("traces.kafka.topic", "spans", "needs traces.kafka.brokers"),
        ("metricsGenerator.enabled", True, "needs remoteWrite.url"),
    ],
)
def test_what_cannot_work_is_refused(key: str, value: object, text: str) -> None:
    assert text in refusal(having(ONE, {key: value}))


@pytest.mark.parametrize(
    "key, value",
    [
        ("traces.kafka.brokers", ["kafka:9092"]),
        ("secretConfig.VIVACE_DISTRIBUTOR_TOPICS_BROKERS", {"name": "kafka", "key": "brokers"}),
        ("standalone.extraEnv", [{"name": "VIVACE_DISTRIBUTOR_TOPICS_BROKERS", "value": "kafka:9092"}]),
        ("standalone.extraEnvFrom", [{"secretRef": {"name": "kafka"}}]),
    ],
)
def test_the_brokers_of_external_topics_may_come_from_any_variable(key: str, value: object) -> None:
    pod = pod_of(having(ONE, {"traces.kafka.topic": "spans", key: value}))
    assert variables(pod)["VIVACE_DISTRIBUTOR_TOPICS"] == "spans"
