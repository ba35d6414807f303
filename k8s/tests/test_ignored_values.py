"""The chart refuses each value that it would ignore at the cost of data, also in an upgrade, and names the remedy."""

import pytest

from chart import CHART, example, helm, minimal, pods, refusal, render, variables
from trees import Values, having

APART = minimal()
ONE = {"standalone": {"enabled": True}}
RETENTION = "VIVACE_COMPACTOR_RETENTION"
LONG = {"retention": {"keep": "90d"}}
BACKUPS = "s3://backups/vivace"
BUCKET = {"name": "VIVACE_STORAGE_URL", "value": "s3://traces"}
SETTINGS = [{"configMapRef": {"name": "settings"}}]
TENANTS = {"multitenancyEnabled": True, "access.tenantHeaderTrusted": True}


@pytest.mark.parametrize(
    "mode, changes, remedy",
    [
        (APART, {"persistence.restoreFrom": BACKUPS}, "recovery.md#restore-on-kafka"),
        (APART, {"persistence.existingClaim": "traces"}, "standalone.enabled: true"),
        (ONE, {"persistence.restorePoint": 12}, "persistence.restoreFrom"),
        (ONE, {"persistence.restoreSkipDamaged": True}, "persistence.restoreFrom"),
        (APART, {"backup.url": BACKUPS}, "backup.enabled: true"),
        (ONE, {"backup.existingClaim": "backups"}, "backup.enabled: true"),
        (ONE, {"backup.every": "1h", "persistence.restoreFrom": BACKUPS}, "backup.enabled: true"),
        (ONE, {"backup.sse": {"type": "SSE-S3"}, "backup.enabled": True, "backup.url": "gs://b"}, "s3://"),
        (ONE, {"storage.endpoint": "http://minio:9000"}, "storage.url"),
        (ONE, {"storage.existingSecret": "bucket"}, "storage.url"),
        (APART, {"storage.endpoint": "http://minio:9000", "storage.url": "gs://traces"}, "s3://"),
        (APART, {"storage.sse": {"type": "SSE-S3"}, "storage.url": "az://traces"}, "s3://"),
        (APART, {"storage.url": "s3://traces", "config.VIVACE_STORAGE_URL": "s3://other"}, "Remove one"),
        (APART, {"kafka.tls": {"existingSecret": "kafka"}}, "kafka.securityProtocol"),
        (APART, {"topics.replication": 3, "config.VIVACE_TOPICS_REPLICATION": 1}, "Remove one"),
        (APART, {"retention": "90d", f"config.{RETENTION}": "1d"}, "Remove one"),
        (APART, {"retention": "90d", f"config.{RETENTION}": ""}, "Remove one"),
        (APART, {"retention": "90d", "compactor.extraEnv": [{"name": RETENTION, "value": "1d"}]}, "Remove one"),
        (ONE, {"retention": "90d", f"standalone.config.{RETENTION}": "1d"}, "Remove one"),
        (ONE, {"compactor.extraEnvFrom": SETTINGS}, "standalone.extraEnvFrom"),
        (APART, {f"standalone.config.{RETENTION}": "90d"}, "in config"),
        (APART, {f"ingester.config.{RETENTION}_ERRORS": "90d"}, "in config"),
        (APART, {"overrides.defaults": LONG, "externalRuntimeConfigName": "own"}, "Move it there"),
        (APART, {"per_tenant_overrides": {"shop": LONG}, "config.VIVACE_OVERRIDES_FILE": "/own"}, "Move it there"),
        (APART, {"per_tenant_overrides": {"shop": LONG}}, "multitenancyEnabled: true"),
        (APART, {"multitenancyEnabled": True, **TENANTS, "config.VIVACE_MULTITENANCY_ENABLED": False}, "Remove one"),
        (APART, {"access.modes": ["tokens"], "config.VIVACE_ACCESS_MODES": "none"}, "Remove one"),
        (APART, {"tempo.retention": "1y"}, "Set retention"),
        (APART, {"backendWorker.config.compaction.block_retention": "0s"}, "Set retention"),
        (APART, {"overrides.per_tenant_override_config": "/own/limits.yaml"}, "externalRuntimeConfigName"),
    ],
)
def test_the_first_of_these_values_is_refused(mode: Values, changes: Values, remedy: str) -> None:
    done = helm("template", "x", CHART, "--is-upgrade", values=having(mode, changes))

    [line] = [line for line in done.stderr.splitlines() if line.startswith(f"- {next(iter(changes))} would be ignored")]
    assert done.returncode != 0 and remedy in line


@pytest.mark.parametrize(
    "mode, changes",
    [
        (APART, {"persistence.size": "50Gi"}),
        (APART, {"backup": {"enabled": False, "url": BACKUPS}}),
        (ONE, {"persistence.restoreFrom": BACKUPS, "backup.existingSecret": "keys"}),
        (ONE, {"backup": {"enabled": True, "url": BACKUPS}, "storage.existingSecret": "keys"}),
        (ONE, {"storage.region": "eu-west-1", "standalone.extraEnvFrom": [{"secretRef": {"name": "bucket"}}]}),
        (APART, {"retention": "90d", f"config.{RETENTION}": "90d"}),
        (APART, {f"compactor.config.{RETENTION}": "90d", f"distributor.config.{RETENTION}": "90d"}),
        (ONE, {f"ingester.config.{RETENTION}": "90d"}),
        (ONE, {"compactor.extraEnvFrom": SETTINGS, "standalone.extraEnvFrom": SETTINGS}),
        (ONE, {"ingester.extraEnv": [BUCKET, {"name": "TZ", "value": "UTC"}], "storage.url": "s3://traces"}),
        (APART, {"per_tenant_overrides": {"single-tenant": LONG, "shop": {"shard_size": 2}}}),
        (APART, {"per_tenant_overrides": {"shop": LONG}, **TENANTS}),
    ],
)
def test_what_costs_no_data_is_accepted(mode: Values, changes: Values) -> None:
    assert ("ConfigMap", "overrides") in render(having(mode, changes))


def test_the_bucket_of_a_stage_without_pods_is_refused() -> None:
    said = refusal(ONE | {"ingester": {"extraEnv": [BUCKET]}})
    assert "ingester.extraEnv.VIVACE_STORAGE_URL would be ignored" in said and "standalone.extraEnv" in said


def test_the_retention_of_the_single_binary_chart_is_refused() -> None:
    assert "Instead: per_tenant_overrides" in refusal(ONE | {"tempo": {"per_tenant_overrides": {"shop": LONG}}})


def test_vivace_chooses_the_replicas_of_its_topics_unless_strimzi_creates_them() -> None:
    def replication(values: Values) -> object:
        return variables(pods(render(values))["Deployment", "ingester"]).get("VIVACE_TOPICS_REPLICATION")

    assert (replication(APART), replication(having(APART, {"topics.replication": 2}))) == (None, "2")
    assert render(example("operators"))["KafkaTopic", "vivace.spans"]["spec"]["replicas"] == 3
