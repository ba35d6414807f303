"""migrate.py reads Tempo's flags as its processes got them, and drops none silently."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from converted import convert_file
from test_migration_files import run

ON, OFF = "-multitenancy.enabled=true", "-multitenancy.enabled=false"
ON_IN_ALL_STAGES = {
    stage: {"extraArgs": [ON]} for stage in ("distributor", "ingester", "querier", "queryFrontend", "compactor")
}
FILE = "server: {log_level: warn}"


@pytest.mark.parametrize("before", ["-config.file=tempo.yaml", "-config.expand-env", "-unknown"])
@pytest.mark.parametrize("word", [f"-target=all {ON}", f"-target=all,{ON}", "${OPTIONS}", "$OPTIONS", "-a b"])
def test_several_flags_in_one_word_are_refused(before: str, word: str, tmp_path: Path) -> None:
    result = convert_file(tmp_path, FILE, "--", before, word, OPTIONS=f"-target=all {ON}")
    assert result.code == 1 and "Flag 2 after `--` is not one flag" in result.report


def test_a_switch_does_not_take_the_next_word(tmp_path: Path) -> None:
    result = convert_file(tmp_path, FILE, "--", "-multitenancy.enabled", "false")
    assert result.code == 1 and "Flag 2 after `--` is not one flag" in result.report


def test_the_last_of_a_repeated_flag_counts(tmp_path: Path) -> None:
    result = convert_file(tmp_path, FILE, "--", OFF, "-config.expand-env", "${MORE}", "", MORE=ON)
    assert (result.code, result.settings["VIVACE_MULTITENANCY_ENABLED"]) == (0, "true")


@pytest.mark.parametrize("item", [f"-config.expand-env=true {ON}", f"-log.level=warn {ON}", "$(OPTIONS)"])
@pytest.mark.parametrize("owner", ["global", "backendWorker"])
def test_an_item_of_a_chart_that_is_not_one_flag_may_hide_a_protection(owner: str, item: str) -> None:
    done = run("-", given=json.dumps({"backendScheduler": {"enabled": True}, owner: {"extraArgs": [item]}}))
    assert done.returncode == 3 and "write each flag as one item" in done.stderr


def test_a_flag_and_its_value_may_be_two_items_of_a_chart() -> None:
    words = ["-mem-ballast-size-mbs", 1024, None, "-compactor.compaction.block-retention", "2000h"]
    words += ["-memberlist.advertise-addr", "$(POD_IP)"]
    done = run("-", given=json.dumps({"compactor": {"extraArgs": words}}))
    assert (done.returncode, yaml.safe_load(done.stdout)["retention"]) == (0, "2000h")


@pytest.mark.parametrize(
    "values",
    [
        {"querier": {"extraArgs": ["-storage.trace.s3.secret_key", "-hush"]}},
        {"tempo": {"retention": "400h", "extraArgs": {"storage.trace.s3.secret_key=hush": ""}}},
    ],
)
def test_the_report_lacks_the_secret_of_a_flag(values: dict[str, Any]) -> None:
    report = run("-", given=json.dumps(values)).stderr
    assert "secret_key" in report and "hush" not in report


@pytest.mark.parametrize("value", ["1", "True"])
def test_a_switch_has_all_the_spellings_of_go(value: str) -> None:
    done = run("-", given=json.dumps({"compactor": {"extraArgs": [f"-compactor.disabled={value}"]}}))
    assert yaml.safe_load(done.stdout)["retention"] == "0s"


@pytest.mark.parametrize(
    "values",
    [
        {"compactor": {"extraArgs": ["-compactor.disabled=$(OFF)"]}},
        {"tempo": {"structuredConfig": {"compactor": {"disabled": "${OFF}"}}}},
    ],
)
def test_a_variable_may_have_switched_the_compactor_off(values: dict[str, Any]) -> None:
    done = run("-", "--from=tempo-distributed", given=json.dumps(values))
    assert (done.returncode, yaml.safe_load(done.stdout)["retention"]) == (3, "0s")
    assert "Write true or false for" in done.stderr


def test_the_last_flag_decides_whether_variables_are_expanded(tmp_path: Path) -> None:
    text = "compactor: {compaction: {block_retention: '${KEEP}'}}"
    result = convert_file(tmp_path, text, "--", "-config.expand-env=false", "-config.expand-env", KEEP="900h")
    assert (result.code, result.settings["VIVACE_COMPACTOR_RETENTION"]) == (0, "900h")


def test_only_the_worker_reads_its_retention() -> None:
    values = {
        "backendScheduler": {"enabled": True},
        "querier": {"extraArgs": ["-backend-worker.compaction.block-retention=24h"]},
    }
    assert yaml.safe_load(run("-", "--tempo-version=3", given=json.dumps(values)).stdout)["retention"] == "336h"


@pytest.mark.parametrize(
    "values, code",
    [
        ({"distributor": {"extraArgs": [OFF]}, "querier": {"extraArgs": [ON]}}, 3),
        ({"distributor": {"extraArgs": [OFF, ON]}, "querier": {"extraArgs": [OFF]}}, 3),
        ({"global": {"extraArgs": [OFF]}, "querier": {"extraArgs": [ON]}}, 3),
        ({"multitenancyEnabled": True, "querier": {"extraArgs": [OFF]}}, 3),
        ({"defaults": {"extraArgs": [OFF]}, "global": {"extraArgs": [ON]}, "querier": {"replicas": 2}}, 3),
        ({"multitenancyEnabled": False, **ON_IN_ALL_STAGES, "metricsGenerator": {"enabled": True}}, 3),
        (
            {
                "global": {"extraArgs": ["-compactor.disabled=false"]},
                "compactor": {"extraArgs": ["-compactor.disabled"]},
            },
            3,
        ),
        ({"multitenancyEnabled": False, **ON_IN_ALL_STAGES}, 0),
        ({"multitenancyEnabled": False, "querier": {"extraArgs": [ON]}, "global": {"extraArgs": [ON]}}, 0),
        ({"distributor": {"extraArgs": [OFF, ON]}, "querier": {"extraArgs": [OFF, ON]}}, 0),
        ({"multitenancyEnabled": False, "global": {"extraArgs": [ON]}, "querier": {"replicas": 2}}, 0),
    ],
)
def test_a_flag_of_one_stage_does_not_replace_the_setting_of_another(values: dict[str, Any], code: int) -> None:
    done = run("-", given=json.dumps(values))
    assert done.returncode == code
    if code:
        assert "Tempo's pods disagree" in done.stderr
    else:
        assert yaml.safe_load(done.stdout)["multitenancyEnabled"] is True


def test_a_flag_of_one_process_does_not_replace_that_of_another() -> None:
    given = {"distributor": {"extraArgs": [OFF, ON]}, "metricsGenerator": {"enabled": True, "extraArgs": [OFF]}}
    assert yaml.safe_load(run("-", given=json.dumps(given)).stdout)["multitenancyEnabled"] is True
