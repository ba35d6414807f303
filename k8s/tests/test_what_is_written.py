"""What the values say holds: resources as a whole, empty sections as defaults, and nothing without an effect."""

import json
from pathlib import Path
from typing import Any

import pytest

from chart import CHART, HELMS, container, example, helm, minimal, pods, refusal, render
from trees import DEFAULTS, Values, having, notes, walk

COMPONENTS = [
    "distributor",
    "ingester",
    "querier",
    "queryFrontend",
    "compactor",
    "metricsGenerator",
    "memcached",
    "gateway",
]
# Within these, null removes a default, as they go into objects of Kubernetes.
VERBATIM = ("Probe.", "ecurityContext.", "strategy.", "behavior.", "paths.")
SECTIONS = [
    key for key, value in walk(DEFAULTS) if isinstance(value, dict | list) and not any(part in key for part in VERBATIM)
]
SWITCHES = {key: True for key, value in walk(DEFAULTS) if key.endswith(".enabled") and value is False}
# It replaces the pods of the stages.
del SWITCHES["standalone.enabled"]
SWITCHES |= {"backup.enabled": True, "access.checkedByProxy": True}
REQUIRED = {"remoteWrite.url": "http://prometheus", "route.parentRefs": [{"name": "a"}], "backup.url": "s3://backups"}
EVERYTHING = having(minimal(), SWITCHES | REQUIRED)


def resources(name: str, **values: Any) -> Values:
    return container(pods(render(minimal(**values)))["Deployment", name])["resources"]


@pytest.mark.matrix
@pytest.mark.parametrize("key", [key for key in SECTIONS if key not in ("kafka", "storage")])
def test_an_empty_section_has_its_defaults(key: str) -> None:
    assert render(having(minimal(), {key: None})) == render(minimal())


def test_every_template_completes_the_values_first() -> None:
    """Helm does not say in which order it renders them."""
    for file in (CHART / "templates").glob("[!_]*"):
        assert file.read_text().startswith('{{- include "vivace.prepare" . }}\n'), file.name


def test_empty_sections_that_are_required_are_named() -> None:
    text = refusal({"kafka": None, "storage": None})
    assert "kafka.brokers is missing" in text and "storage.url is missing" in text


@pytest.mark.parametrize("version", HELMS)
def test_empty_sections_within_what_is_switched_on(version: str) -> None:
    keys = SECTIONS + [
        key.replace("defaults", name) for name in COMPONENTS for key in SECTIONS if "defaults." in key[:9]
    ]
    used = dict(walk(EVERYTHING))
    empty = [key for key in keys if key not in used and (key.rpartition(".")[0] in used or "." not in key)]
    assert len(empty) > 200
    assert render(having(EVERYTHING, dict.fromkeys(empty)), version=version) == render(EVERYTHING)


def test_null_removes_a_default_of_kubernetes_for_one_component() -> None:
    own = {
        "podSecurityContext": {"runAsUser": None},
        "startupProbe": {"enabled": False},
        "strategy": {"type": "Recreate"},
    }
    objects = render(minimal(querier=own))
    querier, ingester = (objects["Deployment", name]["spec"] for name in ("querier", "ingester"))
    assert "runAsUser" not in querier["template"]["spec"]["securityContext"]
    assert "runAsUser" in ingester["template"]["spec"]["securityContext"]
    assert "startupProbe" not in container(querier["template"]) and querier["strategy"] == {"type": "Recreate"}


def test_resources_replace_the_defaults() -> None:
    own = {"requests": {"cpu": "1", "memory": "4Gi"}, "limits": {"memory": "8Gi"}}
    shared = {"limits": {"cpu": 2, "memory": "1Gi"}}
    values = {"ingester": {"resources": own}, "defaults": {"resources": shared}}
    assert resources("ingester", **values) == own and resources("querier", **values) == shared
    assert resources("prober", **values) == resources("prober")
    assert "has no resources.limits.memory" in notes(minimal(querier={"resources": {"requests": {"cpu": 1}}}))


@pytest.mark.parametrize("version", HELMS)
def test_a_null_alone_removes_one_default_of_resources(version: str) -> None:
    objects = render(minimal(ingester={"resources": {"limits": {"cpu": None}, "requests": None}}), version=version)
    found = container(pods(objects)["Deployment", "ingester"])["resources"]
    assert found == {"requests": {"cpu": "300m", "memory": "300Mi"}, "limits": {"memory": "600Mi"}}


def test_the_comments_have_the_default_resources() -> None:
    text = (CHART / "values.yaml").read_text()
    for (kind, name), pod in (pods(render(EVERYTHING)) | pods(render(example("standalone")))).items():
        if kind != "Pod":
            found = container(pod)["resources"]
            said = ", ".join(f"{kind} {' and '.join(found[kind].values())}" for kind in ("requests", "limits"))
            section = {"query-frontend": "queryFrontend", "metrics-generator": "metricsGenerator", "prober": "probe"}
            assert text.split(f"\n{section.get(name, name)}:\n")[1].split("Default: requests")[1].startswith(said[8:])


def test_what_kubernetes_would_refuse_is_refused_at_once() -> None:
    changes = {
        "ingester.resources": {"requests": {"cpu": 1, "memory": "1Gi"}, "limits": {"cpu": "900m", "memory": 10**9}},
        "querier.resources": {"requests": {"cpu": 0.5, "memory": "2GB"}, "limits": {"cpu": "500m"}},
        "compactor.resources": {"limits": {"memory": "700m"}},
        "distributor.autoscaling": {"enabled": True, "minReplicas": 5, "maxReplicas": 2},
    }
    assert [line for line in refusal(having(minimal(), changes)).splitlines() if line.startswith("- ")] == [
        "- compactor.resources.limits.memory is 700m, in thousandths of a byte. Write 700Mi.",
        "- distributor.autoscaling.minReplicas (5) is above maxReplicas (2). Set both.",
        "- ingester.resources.requests.cpu (1) is above its limit (900m). Raise the limit, or leave it out.",
        "- ingester.resources.requests.memory (1Gi) is above its limit (1e+09). Raise the limit, or leave it out.",
        "- querier.resources.requests.memory is 2GB. Write it as Kubernetes does: 500m or 2 for cpu, 700Mi or 2Gi for memory.",
    ]


IDLE = {
    "kafka.sasl": {"mechanism": "PLAIN"},
    "topics.strimzi": {"cluster": "main"},
    "storage.accountName": "traces",
    "retention": "7d",
    "keda.prometheus": {"serverAddress": "http://prometheus"},
    "route.caCertificateRefs": [{"name": "a"}],
    "per_tenant_overrides": {"shop": {"shard_size": 2}},
    "serviceAccount.annotations": {"eks.amazonaws.com/role-arn": "arn"},
    "querier.mcp_server.enabled": True,
    "querier.config.VIVACE_INGESTER_ROWS_MAX": 1000,
    "gateway.config": {"VIVACE_LOG_LEVEL": "debug"},
    "memcached.autoscaling.enabled": True,
    "ingester.autoscaling.lagThreshold": 5,
    "distributor.service.loadBalancerIP": "192.0.2.1",
    "defaults.autoscaling.triggers": [{"type": "cron"}],
    "defaults.replicas": 3,
    "defaults.resources": {"limits": {"cpu": 2}},
}
BESIDE = {
    "config.VIVACE_COMPACTOR_RETENTION": "7d",
    "access.checkedByProxy": True,
    "externalRuntimeConfigName": "own",
    "serviceAccount.create": False,
    "route.enabled": True,
    "route.parentRefs": [{"name": "a"}],
    "gateway.enabled": True,
    "memcached.enabled": True,
    **{f"{name}.replicas": 2 for name in COMPONENTS},
    **{f"{name}.resources": {"limits": {"memory": "1Gi"}} for name in COMPONENTS[:5]},
}


def test_defaults_and_new_values_that_change_nothing_are_refused() -> None:
    said = [
        line.split()[1]
        for line in refusal(having(minimal(), IDLE | BESIDE)).splitlines()
        if " changes nothing: " in line
    ]
    assert sorted(said) == sorted(key for key in IDLE if key.startswith(("defaults.", "keda.")))


@pytest.fixture
def stack(tmp_path: Path) -> Path:
    """Only below another chart does `helm template` show the notes."""
    (tmp_path / "charts").mkdir()
    (tmp_path / "charts/vivace").symlink_to(CHART)
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: stack, version: 1.0.0}")
    return tmp_path


def test_in_an_upgrade_all_that_change_nothing_are_notes(stack: Path) -> None:
    done = helm("template", "x", stack, "--is-upgrade", values={"vivace": having(minimal(), IDLE | BESIDE)})
    assert done.returncode == 0, done.stderr
    assert [key for key in IDLE if f"NOTE: {key} changes nothing: " not in done.stdout] == []


OTHER_VALUES = {
    "digest": "sha256:" + "0" * 64,
    "until": "2026-03-01T12:00:00Z",
    **dict.fromkeys(["url", "endpoint", "serverAddress", "issuer"], "https://other.example.com"),
    **dict.fromkeys(["retention", "timeout", "searchRangeMax", "metricsRangeMax", "duration", "every", "keep"], "9h"),
    **dict.fromkeys(["config", "secretConfig"], {"VIVACE_A": {"name": "a", "key": "a"}}),
    **dict.fromkeys(["extraEnv", "parentRefs", "extraObjects"], [{"name": "other"}]),
    **dict.fromkeys(["authenticationRef", "issuerRef"], {"name": "other"}),
    **dict.fromkeys(["minAvailable", "lagThreshold", "waitingThreshold", "targetMemoryUtilizationPercentage"], 7),
    "global": {"podLabels": {"a": "b"}},
    "image": {"tag": "other"},
    "resources": {"limits": {"memory": "3Gi"}},
    "receiverConfig": {"endpoint": "0.0.0.0:9000"},
    "credentials": {"a": {"verbs": ["read"]}},
    "timeouts": {"request": "1m"},
    "modes": ["tokens"],
    "allow": ["@example.com"],
    **dict.fromkeys(["restorePoint", "replication"], 7),
    "ipFamilies": ["IPv6"],
}


def another(key: str, default: Any) -> Any:
    """A value that the schema allows, and that is not the default."""
    schema = part = json.loads((CHART / "values.schema.json").read_text())
    for name in key.split("."):
        part = part.get("properties", {}).get(name, {})
        part = schema["definitions"][part["$ref"].split("/")[-1]] if "$ref" in part else part
    if "enum" in part:
        return next(value for value in part["enum"] if value and value != default)
    if isinstance(default, int | float):
        return not default if isinstance(default, bool) else default + 1
    return OTHER_VALUES.get(name, {list: ["other"], dict: {"other": "other"}}.get(type(default), "other"))


def other_values(values: Values) -> dict[str, Any]:
    """Another value for each key that the chart interprets."""
    given = dict(walk(values))
    leaves = {key: given.get(key, value) for key, value in walk(DEFAULTS) if not (value and isinstance(value, dict))}
    keys = [key for key in leaves if not any(part in key for part in (*VERBATIM, "annotations."))]
    return {key: another(key, leaves[key]) for key in keys}


def test_the_schema_allows_the_values_of_the_nightly_test() -> None:
    """A new value with a pattern needs an entry in OTHER_VALUES."""
    done = helm("template", "x", CHART, values=having(EVERYTHING, other_values(EVERYTHING)))
    assert "specifications of the schema" not in done.stderr, done.stderr


@pytest.mark.nightly
def test_every_value_changes_something_or_is_named(stack: Path) -> None:
    def outcome(values: Values) -> str:
        done = helm("template", "x", stack, "--kube-version", "1.37.0", values={"vivace": values})
        assert "specifications of the schema" not in done.stderr
        return done.stdout + done.stderr

    more = {"defaults.autoscaling.minReplicas": 2, "querier.autoscaling.enabled": False}
    values = having(EVERYTHING, more)
    usual = outcome(values)
    changes = other_values(values)
    same = [key for key, value in changes.items() if outcome(having(values, {key: value})) == usual]
    one = example("standalone")
    for key in same:
        assert key.startswith("standalone."), key
        assert outcome(having(one, {key: changes[key]})) != outcome(one), key


def test_partitions_are_added_by_whoever_creates_topics() -> None:
    def growing(**topics: Any) -> set[str]:
        found = pods(render(minimal(topics=topics)))
        return {name for (_, name), pod in found.items() if "VIVACE_TOPICS_GROW" in str(container(pod).get("env"))}

    assert "distributor" in growing() and growing(create="job") == {"topics"}
    assert growing(grow=False) == growing(create="none") == set()
    topic = render(example("operators"))["KafkaTopic", "vivace.spans"]
    assert topic["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}
