"""migrate.py carries each retention over, or exits with 3. It reads aliases, and says what the chart will refuse."""

from pathlib import Path

import pytest
import yaml

from chart import refusal, render
from converted import Result, convert_file, vivace
from test_migration import converted
from test_migration_files import run
from trees import Values, having

TEMPO = """
multitenancy_enabled: true
backend_worker: {compaction: {block_retention: 48h}}
overrides: {per_tenant_override_config: /conf/limits.yaml}
"""
LONG = "{compaction: {block_retention: 2160h}}"
KEPT = {"block_retention": "2160h"}
REQUIRED = {"kafka.brokers": "kafka:9092", "storage.url": "s3://traces/vivace"}


def with_overrides(folder: Path, text: str, *flags: str) -> tuple[Result, Values]:
    """The result, and its tenants."""
    (folder / "limits.yaml").write_text(text)
    result = convert_file(folder, TEMPO, *flags)
    return result, yaml.load((folder / "vivace/overrides.yaml").read_text(), yaml.CSafeLoader)["tenants"]


def test_a_tenant_gets_the_limits_of_its_profile(tmp_path: Path) -> None:
    text = """
        profiles:
          audited: {compaction: {block_retention: 2160h}, ingestion: {rate_limit_bytes: 5, burst_size_bytes: 6}}
          flat: {block_retention: 2160h}
        overrides:
          shop: {profile: audited, ingestion: {rate_limit_bytes: 7}}
          bank: {profile: flat, compaction: {block_retention: 9000h}}
          "*": {profile: flat}
    """
    result, tenants = with_overrides(tmp_path, text)

    assert result.code == 0, result.report
    retentions = {name: limits["compaction"]["block_retention"] for name, limits in tenants.items()}
    assert retentions == {"shop": "2160h", "bank": "9000h", "*": "2160h"}
    assert tenants["shop"]["ingestion"] == {"rate_limit_bytes": 7, "burst_size_bytes": 6}
    assert result.settings["VIVACE_COMPACTOR_RETENTION"] == "48h"


def test_the_longer_retention_of_a_profile_wins(tmp_path: Path) -> None:
    text = f"{{profiles: {{long: {LONG}}}, overrides: {{shop: {{profile: long, block_retention: 1h}}}}}}"
    result, tenants = with_overrides(tmp_path, text)
    assert (result.code, tenants["shop"]["compaction"]) == (3, KEPT)


@pytest.mark.parametrize(
    "text, named",
    [
        ("overrides: {shop: {profile: audited}}", "shop.profile"),
        (f"{{profiles: {{a: {{profile: b}}, b: {LONG}}}, overrides: {{shop: {{profile: a}}}}}}", "shop.profile"),
        (f"{{profiles: {{default: {LONG}}}, overrides: {{}}}}", "profiles.default"),
        (f"{{templates: {{audited: {LONG}}}, overrides: {{shop: {{extends: audited}}}}}}", "templates.audited"),
        (f"tenants: {{shop: {LONG}}}", "tenants.shop"),
        (f"overrides: {{team/a: {LONG}}}", "team/a"),
        (f"overrides: {{team-*: {LONG}}}", "team-*"),
        (f"overrides: [{{shop: {LONG}}}]", "overrides.overrides"),
        ("overrides: {shop: {retention: 90d}}", "shop.retention"),
        ("overrides: {shop: {storage: {ttl: 90d}}}", "storage.ttl"),
        ("overrides: {shop: {retention_by_labels: 2160h}}", "retention_by_labels"),
        ("overrides: {shop: {lifetime: 2160h0m0s}}", "shop.lifetime"),
        ("overrides: {shop: {compaction: {rules: [{match: errors, period: 90d}]}}}", "compaction.rules"),
        ("overrides: {shop: {compaction: {block_retnetion: 90d}}}", "block_retnetion"),
        ("overrides: {shop: {compaction: {block_retention: {errors: 90d}}}}", "block_retention.errors"),
    ],
)
def test_a_retention_in_the_overrides_that_is_not_carried_over(text: str, named: str, tmp_path: Path) -> None:
    result, _ = with_overrides(tmp_path, text)
    assert result.code == 3 and named in result.report.partition("Defaults that differ")[0]


def test_a_flag_may_name_other_overrides_than_the_file(tmp_path: Path) -> None:
    result, _ = with_overrides(tmp_path, "overrides: {}", "--", "-config.per-user-override-config=/other.yaml")
    assert (result.code, result.settings["VIVACE_COMPACTOR_RETENTION"]) == (3, "0s")


@pytest.mark.parametrize(
    "old, named",
    [
        ("compactor: {config: {compaction: {blockRetention: 90d}}}", "blockRetention"),
        ("backendWorker: {config: {retention_period: 90d}}", "retention_period"),
        ("backendWorker: {extraArgs: [-backend-worker.retention=90d]}", "-backend-worker.retention"),
        ("backendWorker: {extraArgs: [-config.per-user-override-config=/own.yaml]}", "--set-file overrides="),
        ("tempo: {structuredConfig: {storage: {trace: {block: {retention: 90d}}}}}", "block.retention"),
        ("{replicas: 1, tempo: {retentionPeriod: 90d}}", "retentionPeriod"),
        ("per_tenant_overrides: {shop: 'block_retention: 90d'}", "per_tenant_overrides.shop"),
        ("{traces: {}, extraObjects: [{kind: ConfigMap, data: {a: 'block_retention: 90d'}}]}", "extraObjects"),
        ("{compactor: {replicas: 0}, per_tenant_overrides: {shop: {block_retention: 1h}}}", "shop.block_retention"),
    ],
)
def test_a_retention_in_the_values_that_is_not_carried_over(old: str, named: str) -> None:
    done = run("-", "--tempo-version=2", given=old)
    assert done.returncode == 3 and named in done.stderr.split("\n\n")[1]


def test_what_only_sounds_like_a_retention_is_none() -> None:
    old = """
        compactor:
          config: {compaction: {block_retention: 99h, compacted_block_retention: 1h, retention_concurrency: 10}}
          podLabels: {retention: long}
        ingester: {persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain}}
        per_tenant_overrides: {retention-team: {compaction: {compaction_window: 1h, block_retention: 0s}}}
        cache: {caches: [{redis: {expiration: 1h}}]}
    """
    done = run("-", given=old)
    assert done.returncode == 0, done.stderr


def test_ten_thousand_tenants_may_share_an_anchor(tmp_path: Path) -> None:
    # Expanded, the result would be larger than Vivace reads.
    dimensions = f"{{processor: {{span_metrics: {{dimensions: [{'a' * 500}]}}}}}}"
    first = f"overrides:\n  t0: &long {{block_retention: 2160h, metrics_generator: {dimensions}}}\n"
    others = "".join(f"  t{number}: {{<<: *long}}\n" for number in range(1, 10_000))

    result, tenants = with_overrides(tmp_path, first + others)

    assert (result.code, len(tenants), tenants["t9999"]["compaction"]) == (0, 10_000, KEPT)
    done = vivace({}, "config", "--check-overrides", str(tmp_path / "vivace/overrides.yaml"))
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("form, code", [("[{}]", 1), ("{{<<: [{}]}}", 0)])
def test_a_billion_laughs_end(form: str, code: int) -> None:
    levels = (f"l{level}: &l{level} {form.format(f'*l{level - 1}, ' * 9)}\n" for level in range(1, 20))
    done = run("-", given="traces: {}\nl0: &l0 {laugh: ha}\n" + "".join(levels))
    assert done.returncode == code and "Traceback" not in done.stderr


@pytest.mark.parametrize(
    "old, step, remedy",
    [
        ("ingress: {enabled: true}\ntraces: {}", "ingress.enabled", {"access.checkedByProxy": True}),
        ("{replicas: 1, service: {type: NodePort}}", "standalone.service.type", {"access.checkedByProxy": True}),
        (
            "{gateway: {enabled: true, basicAuth: {enabled: true}}, distributor: {service: {type: LoadBalancer}}}",
            "distributor.service.type",
            {"distributor.service.type": "ClusterIP"},
        ),
        (f"per_tenant_overrides: {{shop: {LONG}}}", "them, because all spans", {"per_tenant_overrides": {}}),
    ],
)
def test_the_report_says_what_the_chart_refuses(old: str, step: str, remedy: Values) -> None:
    new, said = converted(old)
    values = having(new, REQUIRED)

    assert f"The chart refuses {step}" in said and refusal(values)
    assert ("ConfigMap", "overrides") in render(having(values, remedy))


def test_the_login_of_the_gateway_is_enough() -> None:
    new, said = converted("gateway: {enabled: true, basicAuth: {enabled: true}, ingress: {enabled: true}}")
    assert "The chart refuses" not in said and ("Ingress", "") in render(having(new, REQUIRED))
