"""migrate.py reads Tempo's flags as its processes got them, and drops none silently."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from test_migration_files import run
from test_migration_server import convert_file

ON, OFF = "-multitenancy.enabled=true", "-multitenancy.enabled=false"
FILE = "server: {log_level: warn}"


@pytest.mark.parametrize("before", ["-config.file=tempo.yaml", "-config.expand-env", "-unknown"])
@pytest.mark.parametrize("word", [f"-target=all {ON}", f"-target=all,{ON}", "${OPTIONS}", "$OPTIONS"])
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
def test_an_item_of_a_chart_that_is_not_one_flag_may_hide_a_protection(item: str) -> None:
    done = run("-", given=json.dumps({"distributor": {"replicas": 2}, "global": {"extraArgs": [item]}}))
    assert done.returncode == 3 and "write each flag as one item" in done.stderr


@pytest.mark.parametrize(
    "values, code",
    [
        ({"distributor": {"extraArgs": [OFF]}, "querier": {"extraArgs": [ON]}}, 3),
        ({"distributor": {"extraArgs": [OFF, ON]}, "querier": {"extraArgs": [OFF]}}, 3),
        ({"global": {"extraArgs": [OFF]}, "querier": {"extraArgs": [ON]}}, 3),
        ({"multitenancyEnabled": True, "querier": {"extraArgs": [OFF]}}, 3),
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
