"""migrate.py turns the single-binary chart into one pod, tells the charts apart, and reports lost protections."""

from pathlib import Path

import pytest
import yaml

from chart import BEHIND_A_PROXY, ROOT, pods, render, variables
from converted import started
from test_migration import converted
from test_migration_files import run
from test_settings import environment_of

TEXT = (ROOT / "k8s/tests/old-single-binary.yaml").read_text()
POD = ("StatefulSet", "standalone")


def test_the_result_installs_behind_a_proxy_and_starts(tmp_path: Path) -> None:
    done = run("-", given=TEXT)
    assert done.returncode == 0 and "To check" not in done.stderr, done.stderr
    assert "kafka.brokers" not in done.stderr and "history.url (http://tempo:3100)" in done.stderr
    assert "The chart refuses standalone.service.type" in " ".join(done.stderr.split())

    objects = render(yaml.safe_load(done.stdout) | BEHIND_A_PROXY)
    claim = objects["PersistentVolumeClaim", "data"]["spec"]
    assert (claim["resources"]["requests"]["storage"], claim["storageClassName"]) == ("30Gi", "fast")
    assert objects["Service", "standalone"]["spec"]["loadBalancerSourceRanges"] == ["10.0.0.0/8"]
    pod = pods(objects)[POD]
    assert pod["spec"]["securityContext"]["runAsNonRoot"] is False, "Kubernetes would refuse the user 0"

    overrides = tmp_path / "overrides.yaml"
    overrides.write_text(objects["ConfigMap", "overrides"]["data"]["overrides.yaml"])
    with started(environment_of(pod) | {"VIVACE_OVERRIDES_FILE": str(overrides)}, tmp_path) as settings:
        assert (settings["VIVACE_COMPACTOR_RETENTION"], settings["VIVACE_LOG_LEVEL"]) == ("240h", "warn")


def test_the_defaults_of_the_chart_apply_unless_they_are_removed() -> None:
    new, _ = converted(TEXT)
    assert new["traces"]["jaeger"].keys() == {"grpc", "thriftCompact", "thriftHttp"}
    assert new["remoteWrite"]["url"] == "http://prometheus.monitoring:9090/api/v1/write"
    assert new["remoteWrite"]["externalLabels"] == {"plant": "north"}
    generator = {"processors": ["span-metrics"], "collection_interval": "15s"}
    assert new["overrides"]["defaults"]["metrics_generator"] == generator, "the buckets are Tempo's own"

    new, _ = converted("{persistence: {enabled: true}, tempo: {receivers: {jaeger: null}}}")
    assert new["persistence"] == {"size": "10Gi"} and "traces" not in new


@pytest.mark.parametrize(
    "old, expected",
    [
        ("{persistence: {enabled: true}, storage: {}}", "24h"),
        ("tempo: {retention: 6h}", "6h"),
        ("tempo: {retention: 6h, tag: 3.0.3}", "336h"),
        ("tempo: {backendWorker: {compaction: {block_retention: 720h}}}", "720h"),
        ("tempo: {extraArgs: {compactor.compaction.block-retention: 90h}}", "90h"),
        ("tempo: {retention: '${KEEP}', extraEnv: [{name: KEEP, value: 90h}]}", "90h"),
        ("{tempo: {retention: 6h}, config: 'server: {log_level: warn}'}", "336h"),
        ("{replicas: 1, config: 'compactor: {compaction: {block_retention: {{ .Values.tempo.retention }} }}'}", "24h"),
        ("{loki: {}, tempo: {tempo: {retention: 240h}}}", "240h"),
        ("{traces: {}, replicas: 1, tempo: {retention: 6h}}", "48h"),
        ("{traces: {}, replicas: 1, tempo: {retention: 72h}}", "72h"),
        ("{apiVersion: v2, kind: HelmRelease, spec: {chart: {spec: {chart: tempo}}, values: {gateway: {}}}}", "24h"),
    ],
)
def test_the_chart_is_recognised_and_keeps_its_retention(old: str, expected: str) -> None:
    new = yaml.safe_load(run("-", given=old).stdout)
    assert new["standalone"]["enabled"] and new["retention"] == expected


@pytest.mark.parametrize(
    "old",
    [
        "ingress: {enabled: true, hosts: [tempo.shop.example]}",
        "{tempo: {image: {tag: 2.6.0}}, server: {logLevel: warn}}",
        "{ingester: {resources: {limits: {memory: 1Gi}}}, nodeSelector: {pool: a}}",
        "{traces: {}, storage: {trace: {backend: s3}}, serviceMonitor: {enabled: true}, persistence: {enabled: true}}",
        "{traces: {}, distributor: {receivers: {otlp: {}}}, server: {http_listen_port: 3100}}",
        "global: {extraArgs: [-config.file=/conf/tempo.yaml]}",
    ],
)
def test_few_or_misplaced_keys_are_still_those_of_a_cluster(old: str) -> None:
    done = run("-", given=old)
    assert done.returncode == 0, done.stderr
    new = yaml.safe_load(done.stdout)
    assert "standalone" not in new and new["retention"] == "48h"


@pytest.mark.parametrize(
    "old, flags, expected, code",
    [
        ("tempo: {retention: 72h}", "", "72h", 3),
        ("tempo: {retention: 72h}", "--tempo-version 2", "72h", 0),
        ("tempo: {retention: 72h}", "--tempo-version 3", "336h", 3),
        ("tempo: {retention: 72h, tag: 2.9.0}", "", "72h", 0),
        ("tempo: {retention: 72h, ingester: {max_block_duration: 5m}}", "", "72h", 3),
        ("tempo: {retention: 720h}", "", "720h", 0),
        ("{replicas: 1, config: 'compactor: {compaction: {block_retention: 1h}}'}", "", "1h", 0),
    ],
)
def test_a_retention_that_depends_on_the_version_asks_for_it(old: str, flags: str, expected: str, code: int) -> None:
    done = run("-", *flags.split(), given=old)
    assert (yaml.safe_load(done.stdout)["retention"], done.returncode) == (expected, code)
    assert ("--tempo-version" in done.stderr.partition("Before you install")[0]) == (code == 3 and not flags)


def test_a_bucket_keeps_its_credentials_and_needs_no_kafka() -> None:
    new, said = converted("""
        tempo:
          storage: {trace: {backend: s3, s3: {bucket: tempo, endpoint: store, access_key: "${KEY}"}}}
          extraEnv: [{name: KEY, valueFrom: {secretKeyRef: {name: bucket, key: id}}}]
    """)
    settings = variables(pods(render(new))[POD])
    assert settings["VIVACE_STORAGE_URL"] == "s3://vivace" and "VIVACE_KAFKA_BROKERS" not in settings
    assert new["secretConfig"] == {"AWS_ACCESS_KEY_ID": {"name": "bucket", "key": "id"}}
    assert "no credentials" not in said


@pytest.mark.parametrize(
    "old, named",
    [
        ("{replicas: 1, networkPolicy: {enabled: true, allowExternal: false}}", "networkPolicy.allowExternal"),
        ("tempo: {server: {http_listen_address: 127.0.0.1}}", "tempo.server.http_listen_address"),
        ("tempo: {multitenancyEnabled: '${MANY}'}", "tempo.multitenancyEnabled"),
        ("tempo: {storage: {trace: {backend: '${BACKEND}'}}}", "tempo.storage.trace.backend"),
        ("tempo: {retention: '${KEEP}'}", "tempo.retention"),
        ("gateway: {enabled: true, nginxConfig: {serverSnippet: 'deny all;'}}", "serverSnippet"),
        ("{traces: {}, extraObjects: [{kind: NetworkPolicy}]}", "extraObjects"),
        ("tempo: {retention: 720h, global_overrides: {block_retention: 1h}}", "global_overrides.block_retention"),
        ("{config: 'target: all', tempo: {overrides: {block_retention: 1h}}}", "overrides.block_retention"),
        ("useExternalConfig: true", "--set-file"),
        ("tempo: {extraArgs: {config.file: /ours/tempo.yaml}}", "--set-file config="),
        ("compactor: {extraVolumeMounts: [{name: ours, mountPath: /conf/tempo.yaml}]}", "--set-file config="),
        ("{replicas: 1, tempo: {extraVolumeMounts: [{mountPath: /conf/overrides.yaml}]}}", "--set-file overrides="),
        ("{replicas: 1, persistence: {}, storage: {trace: {s3: {bucket: b}}}}", "storage.trace.s3.bucket"),
    ],
)
def test_a_lost_protection_is_said_first_and_gives_exit_code_3(old: str, named: str) -> None:
    done = run("-", "--tempo-version=2", given=old)
    assert done.returncode == 3 and yaml.safe_load(done.stdout)["retention"]
    assert named in done.stderr.split("\n\n")[1]


def test_a_protection_that_was_not_in_force_is_not_lost() -> None:
    old = "{replicas: 1, ingress: {tls: [a]}, networkPolicy: {allowExternal: false}}"
    assert run("-", "--tempo-version=2", given=old).returncode == 0


@pytest.mark.parametrize("brokers, is_asked_for", [("[]", False), ("['']", True), ("['{{ .Release.Name }}']", True)])
def test_external_topics_always_have_brokers(brokers: str, is_asked_for: bool) -> None:
    new, said = converted(f"tempo: {{receivers: {{kafka: {{topic: spans, brokers: {brokers}}}}}}}")
    assert variables(pods(render(new))[POD])["VIVACE_DISTRIBUTOR_TOPICS_BROKERS"] == "localhost:9092"
    assert ("Set traces.kafka.brokers" in said) == is_asked_for


def test_headers_that_may_be_secret_are_pointed_out() -> None:
    _, said = converted("tempo: {overrides: {shop: {metrics_generator: {remote_write_headers: {Key: hush}}}}}")
    assert "Check remote_write_headers" in said and "hush" not in said


def test_a_label_without_a_value_is_kept() -> None:
    new, _ = converted("{nodeSelector: {node-role.kubernetes.io/infra: ''}, podLabels: {may-send: '', removed: null}}")
    pod = pods(render(new))[POD]
    assert pod["spec"]["nodeSelector"] == {"node-role.kubernetes.io/infra": ""}
    assert pod["metadata"]["labels"]["may-send"] == "" and "removed" not in pod["metadata"]["labels"]
