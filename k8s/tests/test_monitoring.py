"""Alerts fire on what they are for, and on nothing in a recorded run; rules and dashboards use metrics that exist."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

import pages
from chart import CHART, LESS_GARBAGE_COLLECTION, ROOT, example, minimal, render
from record import FILE, INTERVAL

PROMTOOL = ROOT / ".tools/prometheus/usr/bin/promtool"
RULES = CHART / "files/rules.yaml"
GROUPS = yaml.safe_load(RULES.read_text())["groups"]
ALERTS = yaml.safe_load((ROOT / "k8s/tests/alerts.yaml").read_text())
RECORDED = dict(re.findall(r"^(.*}) (.*)$", FILE.read_text(), re.MULTILINE))
REQUIRED = ["distributor", "ingester", "querier", "query-frontend", "compactor"]
PROCESS = 'instance="changed",job="vivace"'


def promtool(*arguments):
    done = subprocess.run([PROMTOOL, *arguments], capture_output=True, text=True, env=LESS_GARBAGE_COLLECTION)
    assert done.returncode == 0, done.stdout + done.stderr


def alerts():
    """All alerting rules, by name; of those with two severities, the first."""
    rules = [rule for group in GROUPS for rule in group["rules"]]
    return {rule["alert"]: rule for rule in reversed(rules) if "alert" in rule}


def continued(name, values, samples):
    """A recorded series in promtool's words, and how it goes on: counters and times as they did, others unchanged."""
    if "_tick_timestamp_" in name:
        # Promtool's clock begins with zero.
        return f"0+{INTERVAL}x{samples}"
    if name.startswith("process_start_time"):
        return f"-86400+0x{samples}"
    known = [float(value) for value in values.split() if value != "_"]
    step = (known[-1] - known[0]) / len(known) if re.match(r"\w+_(total|bucket|count|sum|offset)\b", name) else 0
    return f"{values} {known[-1]:.6f}+{step:.6f}x{samples}"


def run_with(changes, minutes):
    """The recorded run, continued for some minutes, with other values for some series."""
    samples = minutes * 60 // INTERVAL
    replaced = tuple(f"{name}{{" for name in changes if "{" not in name)
    kept = {name: values for name, values in RECORDED.items() if not name.startswith(replaced)}
    series = {name: continued(name, values, samples) for name, values in kept.items()}
    for name, values in changes.items():
        metric, _, labels = name.partition("{")
        series[f"{metric}{{{PROCESS}{',' if labels else '}'}{labels}"] = values
    return [{"series": name, "values": values} for name, values in series.items()]


def case(changes, minute, firing):
    """A test for promtool: the alerts that fire in a minute of the changed run."""
    expected = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in sorted(firing)]
    query = {"expr": "group by (alertname) (ALERTS{alertstate='firing'})", "eval_time": f"{minute}m"}
    queries = [query | {"exp_samples": expected}]
    return {"interval": f"{INTERVAL}s", "input_series": run_with(changes, minute), "promql_expr_test": queries}


def check(tmp_path, test, rules=RULES):
    file = tmp_path / "tests.yaml"
    # What takes hours need not be evaluated each minute.
    minutes = int(test["promql_expr_test"][0]["eval_time"].removesuffix("m"))
    interval = "20m" if minutes > 120 else "1m"
    # After such an interval, what a later group recorded the time before would be stale.
    order = [group["name"] for group in GROUPS]
    settings = {"rule_files": [str(rules)], "evaluation_interval": interval, "group_eval_order": order}
    file.write_text(json.dumps(settings | {"tests": [test]}))
    promtool("test", "rules", file)


def test_rules_are_valid():
    promtool("check", "rules", RULES)


def test_alerts_of_one_name_are_about_the_same() -> None:
    """The inhibit rules of kube-prometheus-stack let a critical alert suppress the warnings of its name."""
    rules = [rule for group in GROUPS for rule in group["rules"] if "alert" in rule]
    assert len({(rule["alert"], rule["expr"]) for rule in rules}) == len({rule["alert"] for rule in rules})


def test_every_alert_has_a_case():
    assert {name.split()[0] for name in ALERTS} == {*alerts(), "nothing"}


@pytest.mark.parametrize("minute", [6, 60, 800])
def test_nothing_fires_while_all_is_well(minute, tmp_path):
    check(tmp_path, case({}, minute, []))


@pytest.mark.parametrize("name", ALERTS)
def test_alert_fires(name, tmp_path):
    alert = ALERTS[name]
    check(tmp_path, case(alert["series"], alert["at"], {name.split()[0], *alert.get("also", [])} - {"nothing"}))


def stages_down(running: dict[str, str], namespace: str, stages: list[str]) -> dict:
    """A test for promtool: the stages that are missed if the recorded run has these values, by namespace."""
    series = [
        {"series": name.replace("{", f'{{namespace="{of}",', 1), "values": values}
        for of, values in running.items()
        for name in RECORDED
    ]
    label = f'namespace="{namespace}",' if namespace else ""
    query = {
        "expr": "group by (namespace, stage) (ALERTS{alertname=~'Vivace.*StageDown', alertstate='firing'})",
        "eval_time": "6m",
        "exp_samples": [{"labels": f'{{{label}stage="{stage}"}}', "value": 1} for stage in stages],
    }
    return {"interval": "1m", "input_series": series, "promql_expr_test": [query]}


def test_stages_that_never_ran_are_missed(tmp_path: Path) -> None:
    check(tmp_path, stages_down({}, "", REQUIRED))


def test_one_installation_does_not_hide_the_end_of_another(tmp_path: Path) -> None:
    check(tmp_path, stages_down({"a": "1x9", "b": "1 1 stale"}, "b", [*REQUIRED, "metrics-generator", "prober"]))


def test_the_chart_misses_only_what_it_deploys(tmp_path: Path) -> None:
    rule = {"enabled": True, "runbookUrl": "https://example.com/alerts"}
    objects = render(minimal(prometheusRule=rule, compactor={"enabled": False}, querier={"replicas": 0}))
    rules = tmp_path / "rules.yaml"
    rules.write_text(json.dumps(objects["PrometheusRule", ""]["spec"]))
    assert '"https://example.com/alerts#vivacestagedown"' in rules.read_text()
    deployed = ["distributor", "ingester", "query-frontend", "prober"]
    check(tmp_path, stages_down({"other": "1x9"}, "tracing", deployed), rules)
    check(tmp_path, stages_down({"tracing": "1x9"}, "tracing", []), rules)


@pytest.mark.parametrize(
    "backup, last_success, minute, firing",
    [
        ({"enabled": True, "every": "1h"}, 0, 140, ["VivaceBackupMissing"]),
        ({"enabled": True, "every": "1h"}, 60, 140, []),
        ({"enabled": True, "every": "1h"}, 60, 180, ["VivaceBackupTooOld"]),
        ({"enabled": True, "every": "7d"}, 60, 2260, []),
        ({"enabled": False}, 0, 2260, []),
        ({"enabled": False}, 60, 2260, ["VivaceBackupTooOld"]),
    ],
)
def test_the_chart_expects_backups_by_its_schedule(
    backup: dict, last_success: int, minute: int, firing: list[str], tmp_path: Path
) -> None:
    objects = render(minimal(prometheusRule={"enabled": True}, backup=backup | {"url": "s3://backups"}))
    rules = tmp_path / "rules.yaml"
    rules.write_text(json.dumps(objects["PrometheusRule", ""]["spec"]))

    # Another installation makes its backups in time.
    metric = "vivace_backup_last_success_timestamp_seconds"
    series = [
        {"series": f'{metric}{{namespace="tracing"}}', "values": f"{last_success}+0x{minute}"},
        {"series": f'{metric}{{namespace="other"}}', "values": f"1+60x{minute}"},
    ]
    query = {
        "expr": "group by (alertname, namespace) (ALERTS{alertname=~'VivaceBackup.*', alertstate='firing'})",
        "eval_time": f"{minute}m",
        "exp_samples": [{"labels": f'{{alertname="{name}",namespace="tracing"}}', "value": 1} for name in firing],
    }
    check(tmp_path, {"interval": "1m", "input_series": series, "promql_expr_test": [query]}, rules)


def test_each_alert_has_its_section_with_a_command() -> None:
    sections = dict(re.findall(r"^### (\w+)\n(.*?)(?=^##|\Z)", (ROOT / "docs/reference/alerts.md").read_text(), re.M | re.S))
    assert set(sections) == set(alerts())
    for rule in (rule for group in GROUPS for rule in group["rules"] if "alert" in rule):
        name = rule["alert"]
        assert rule["annotations"]["runbook_url"] == f"docs/reference/alerts.md#{name.lower()}"
        when = f"after {rule['for']}" if "for" in rule else "at once"
        assert f"{rule['labels']['severity']} {when}" in sections[name].lower(), name
        assert "kubectl " in sections[name], name


def test_commands_of_the_runbook_name_what_the_chart_deploys() -> None:
    named = set(re.findall(r"(?:deploy/vivace-|component=)([a-z-]+)", (ROOT / "docs/reference/alerts.md").read_text()))
    assert named and named <= {name for _, name in render(example("production"))}


def test_alerts_say_what_to_do():
    for name, rule in alerts().items():
        assert rule["labels"]["severity"] in ("warning", "critical"), name
        assert rule["annotations"]["summary"] and rule["annotations"]["description"], name


def queries_of_dashboards():
    """All queries as text, by dashboard and panel."""
    for file in sorted((CHART / "files/dashboards").iterdir()):
        for panel in json.loads(file.read_text())["panels"]:
            for target in panel.get("targets", []):
                yield f"{file.name}: {panel['title']}", target


def test_queries_of_dashboards_are_valid(tmp_path):
    rules = []
    for number, (_, target) in enumerate(queries_of_dashboards()):
        query = re.sub(r"\$__(rate_interval|range)", "5m", target["expr"]).replace("$job", ".+")
        rules.append({"record": f"panel:{number}", "expr": query})
    file = tmp_path / "rules.yaml"
    file.write_text(yaml.safe_dump({"groups": [{"name": "dashboards", "rules": rules}]}))
    promtool("check", "rules", file)


def test_metrics_and_labels_exist():
    table = re.findall(r"^- `(\w+)` \(\w+(.*?)\):", (ROOT / "docs/reference/metrics.md").read_text(), re.MULTILINE)
    documented = {metric: set(re.findall(r"`(\w+)`", labels)) for metric, labels in table}
    texts = [("rules.yaml", RULES.read_text(), "")]
    texts += [(panel, target["expr"], target["legendFormat"]) for panel, target in queries_of_dashboards()]
    for where, query, legend in texts:
        names = re.findall(r"\b(?:vivace|process)_\w+\b(?!:)", query)
        used = {re.sub("_(bucket|sum|count)$", "", name) for name in names}
        assert used <= set(documented), f"{where}: no such metric in docs/reference/metrics.md"
        known = set().union({"job", "instance"}, *(documented[metric] for metric in used))
        assert set(re.findall(r"{{(\w+)}}", legend)) <= known, f"{where}: no such label in docs/reference/metrics.md"


def test_the_chart_installs_them():
    objects = render(example("production"))
    groups = objects["PrometheusRule", ""]["spec"]["groups"]
    assert groups[0]["name"] == GROUPS[0]["name"] and groups[1:-1] == GROUPS[1:] and groups[-1]["name"] == "own"
    shipped = objects["ConfigMap", "dashboards"]
    assert shipped["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert shipped["data"] == pages.dashboards()
