"""migrate.py shortens no retention, drops no TLS, writes overrides that Vivace takes, and refuses other charts."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from chart import VIVACE, pods, variables
from migration.convert import convert
from migration.old import TABLE
from test_migration import converted, installed
from test_migration_files import run
from test_migration_keys import ODD


def section(component: str, retention: str) -> str:
    return f"{component}: {{config: {{compaction: {{block_retention: '{retention}'}}}}}}\n"


@pytest.mark.parametrize(
    "old, expected, is_certain",
    [
        (section("compactor", "24h"), "24h", True),
        (section("backendWorker", "24h") + "ingest: {kafka: {address: kafka}}", "24h", True),
        (section("backendWorker", "24h"), "48h", True),
        (section("backendWorker", "720h") + section("compactor", "24h"), "720h", True),
        (section("backendWorker", "24h") + section("compactor", "1y"), "365d", True),
        ("backendScheduler: {config: {provider: {compaction: {compaction: {block_retention: 30d}}}}}", "30d", True),
        ("backendWorker: {extraArgs: [-backend-worker.compaction.block-retention=999h]}", "999h", True),
        (section("compactor", "${KEEP}") + "global: {extraEnv: [{name: KEEP, value: 90d}]}", "90d", True),
        (section("compactor", "90d") + "querier: {extraArgs: [-compactor.compaction.block-retention=1h]}", "90d", True),
        ("{traces: {}, tempo: {retention: 1h}}", "48h", True),
        ("overrides: 'overrides: {defaults: {compaction: {block_retention: 90d}}}'", "90d", True),
        ("ingest: {kafka: {address: kafka}}", "336h", False),
        (section("compactor", "24h") + "config: 'server: {log_level: warn}'", "336h", False),
        (section("compactor", "${KEEP}"), "0s", False),
        (section("compactor", "{{ .Values.global.keep }}"), "0s", False),
        (section("compactor", "24h") + "useExternalConfig: true", "0s", False),
        ("config: '{{ include \"ours\" . }}'", "0s", False),
        ("overrides: {per_tenant_override_config: /mounted/limits.yaml}", "0s", False),
        (section("compactor", "24h") + "overrides: '{{ include \"ours\" . }}'", "0s", False),
        (section("compactor", "24h") + "tempo: {image: {tag: 3.0.0}}", "336h", False),
        ("compactor: {extraArgs: [--compactor.disabled=true]}", "0s", False),
        ("compactor: {replicas: 0}", "0s", False),
        ("{ingest: {kafka: {address: kafka}}, backendWorker: {replicas: 0}}", "0s", False),
        ("{ingest: {kafka: {address: kafka}}, backendScheduler: {enabled: false}}", "0s", False),
        ("backendScheduler: {enabled: false}", "48h", True),
        ("compactor: {extraArgs: [-compactor.compaction.block-retention, 90d]}", "90d", True),
    ],
)
def test_the_retention_is_the_longest_that_may_have_applied(old: str, expected: str, is_certain: bool) -> None:
    new, said = converted(old)
    assert new["retention"] == expected
    assert ("In doubt" not in said.partition("Before you install")[0]) == is_certain, "a doubt comes first"


def test_a_leftover_shortens_no_retention() -> None:
    new, _ = converted("""
        global: {extraEnv: [{name: KEEP, value: 2h}]}
        compactor: {config: {compaction: {block_retention: "${KEEP}"}}, extraEnv: [{name: KEEP, value: 720h}]}
        global_overrides: {block_retention: 100h}
        overrides: {defaults: {compaction: {block_retention: 2000h}}}
    """)
    assert (new["retention"], new["overrides"]["defaults"]["compaction"]) == ("0s", {"block_retention": "2000h"})


def test_no_tenant_loses_traces_if_tempo_deleted_none() -> None:
    new, said = converted("{compactor: {replicas: 0}, per_tenant_overrides: {shop: {block_retention: 1h}}}")
    assert "1h" not in str(new) and "shop.block_retention: to check" in said


@pytest.mark.parametrize("shorter", ["defaults", "'*'"])
def test_an_entry_without_a_retention_inherits_no_shorter_one(shorter: str) -> None:
    tenants = "a: {max_traces_per_user: 5}, b: {block_retention: 0s}, c: {block_retention: '${KEEP}'}"
    new, _ = converted(section("compactor", "720h") + f"overrides: {{{shorter}: {{block_retention: 1h}}, {tenants}}}")
    a, b, c = (new["per_tenant_overrides"][name] for name in "abc")
    assert a["compaction"] == b["compaction"] == {"block_retention": "720h"}
    assert c["retention"] == {"keep": "0s"}


@pytest.mark.parametrize(
    "old, reason",
    [
        ("{tempo: {configuration: 'a: b'}, ingester: {replicaCount: 2}}", "Bitnami"),
        ("compactor: {compaction: {block_retention: 720h}}", "--set-file config=FILE"),
        ("{loki: {}, ingester: {replicas: 3}}", "another chart"),
        ("services: {tempo: {image: tempo}}", "no section of Tempo"),
        ("{server: {http_listen_port: 3100}, schema_config: {}}", "another program"),
        ("{apiVersion: v1, kind: TempoStack, spec: {retention: {global: {traces: 720h}}}}", "kind TempoStack"),
        ("{apiVersion: v2, kind: HelmRelease, spec: {chart: {spec: {chart: tempo-operator}}}}", "`tempo-operator`"),
    ],
)
def test_other_charts_are_refused(old: str, reason: str) -> None:
    done = run("-", given=old)
    assert (done.returncode, done.stdout) == (1, "") and reason in done.stderr


def test_kafka_and_the_ports_keep_their_tls() -> None:
    new, said = converted("""
        ingest:
          kafka: {tls_enabled: true, tls_ca_path: /ca, sasl_mechanism: SCRAM-SHA-512, sasl_username: a, sasl_password: b}
        traces:
          otlp: {grpc: {enabled: true, receiverConfig: {tls: {cert_file: /a, key_file: /b, client_ca_file: /c}}}}
          jaeger: {thriftCompact: {enabled: true}}
    """)
    settings = variables(pods(installed(new))["Deployment", "distributor"])
    assert settings["VIVACE_KAFKA_SECURITY_PROTOCOL"] == "sasl_ssl"
    assert settings["VIVACE_KAFKA_SASL_MECHANISM"] == "SCRAM-SHA-512"
    assert settings["VIVACE_TLS_CLIENT_CERTIFICATE"] == "required"
    assert {"VIVACE_KAFKA_SSL_CA_LOCATION", "VIVACE_TLS_CERTIFICATE_FILE"} <= settings.keys()
    assert "vivace-kafka-tls --from-file=ca.crt=" in said and "Create the Secret vivace-server-tls" in said


@pytest.mark.parametrize(
    "old, protocol",
    [
        ("ingest: {kafka: {tls_enabled: '${TLS}'}}", "ssl"),
        ("ingest: {kafka: {tls_enabled: false, sasl_username: a}}", "sasl_plaintext"),
        ("ingest: {kafka: {tls_enabled: true, sasl_mechanism: AWS_MSK_IAM}}", "sasl_ssl"),
        ("traces: {kafka: {topic: a, tls: {}}}", "ssl"),
        ("traces: {kafka: {topic: a, auth: {tls: {ca_file: /ca}}}}", "ssl"),
        ("traces: {kafka: {topic: a, tls: {insecure: true}}}", None),
    ],
)
def test_the_protocol_of_kafka(old: str, protocol: str | None) -> None:
    assert converted(old)[0]["kafka"].get("securityProtocol") == protocol


def test_nothing_else_loses_its_tls() -> None:
    new, said = converted("""
        tempo: {structuredConfig: {server: {http_tls_config: {cert_file: /a, key_file: /b}}}}
        storage: {trace: {backend: s3, s3: {bucket: b, endpoint: ceph, insecure: "${PLAIN}"}}}
        ingress: {enabled: true, tls: [{secretName: '{{ include "tempo.fullname" . }}'}]}
        memcached: {enabled: true}
        cache: {caches: [{memcached: {host: tempo-memcached, tls_enabled: true}}]}
        metricsGenerator:
          enabled: true
          config: {storage: {remote_write: [{url: "https://a", tls_config: {insecure_skip_verify: "${SKIP}"}}]}}
    """)
    assert new["tls"] == {"existingSecret": "vivace-server-tls"} and "history.url (https://" in said
    assert new["storage"]["endpoint"] == "https://ceph"
    assert new["ingress"]["tls"] == [{"hosts": ["vivace.example.com"], "secretName": "vivace-tls"}]
    assert "memcached" not in new and "Tempo's cache had TLS" in said
    assert new["config"]["VIVACE_METRICS_GENERATOR_REMOTE_WRITE_TLS_VERIFY"] is True


def test_vivace_takes_the_overrides_whatever_tempo_had(tmp_path: Path) -> None:
    match = {"match_type": "regex", "attributes": [{"key": "name", "value": "a.*"}]}
    values = [*ODD, -1, 1, 2**40, "5s", "1h", "1.5m", "5MB", "global", "both", "enabled", [0.5, 1], [float("inf")]]
    values += [["span-metrics", "typo"], {"span_kind": False}, {"a b": "c"}, {"team": "a"}, [{"name": "a"}]]
    values += [[{"include": match}], [{"exclude": {"match_type": "strict"}}]]
    keys = [key for key, why in TABLE["limits"].items() if why is None]

    tenants: dict[str, Any] = {"no/tenant": {"block_retention": "1h", "max_bytes_per_trace": 1}}
    tenants |= {f"t{number}": {key.replace(".", "_"): value for key in keys} for number, value in enumerate(values)}
    move = convert({"per_tenant_overrides": tenants})
    carried = {".".join(map(str, leaf.target[2:])) for leaf in move.old.leaves()}
    assert not [key for key in keys if not any(target.startswith(key) for target in carried)]

    file = tmp_path / "overrides.yaml"
    file.write_text(json.dumps({"tenants": move.new.get("per_tenant_overrides")}))
    done = subprocess.run([VIVACE, "config", "--check-overrides", file], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def test_an_interval_becomes_the_nearest_that_vivace_has() -> None:
    for old, expected in {"5s": "15s", "20s": "20s", "1h": "5m"}.items():
        new, _ = converted(f"metricsGenerator: {{enabled: true, config: {{registry: {{collection_interval: {old}}}}}}}")
        assert new["overrides"]["defaults"]["metrics_generator"]["collection_interval"] == expected
