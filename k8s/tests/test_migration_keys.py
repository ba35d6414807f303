"""migrate.py accounts for each value of its input exactly once, whatever that is, and knows each key of the charts."""

import copy
import random
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

import jsonschema
import pytest
import yaml

from chart import ROOT
from migration import files
from migration.convert import convert
from migration.new import SCHEMA
from migration.old import TABLE, Fate
from migration.report import report

SAMPLES = [files.read([str(path)])[0] for path in sorted(ROOT.glob("k8s/tests/old-values-*.yaml"))]
TEXTS = ("config", "overrides")
ODD = [None, True, False, 0, 7, 1.5, "", "word", "${NOBODY}", "{{ .Values.x }}", [], ["a"], [None], [{"a": 1}], {}]
ODD += [{"enabled": True}, {"name": {"a": []}}, "two\nlines"]


def scalars(value: Any, path: tuple = ()) -> Iterator[tuple]:
    """The paths of all that has no parts, also in lists and in the texts of files."""
    if len(path) == 1 and path[0] in TEXTS and isinstance(value, str):
        value = yaml.safe_load(value)
    if isinstance(value, (dict, list)) and value:
        for step, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from scalars(inner, (*path, step))
    elif path:
        yield path


def places(value: Any) -> Iterator[tuple[dict | list, Any]]:
    if isinstance(value, (dict, list)):
        for step in list(value) if isinstance(value, dict) else range(len(value)):
            yield value, step
            yield from places(value[step])


def varied(seed: int) -> dict[str, Any]:
    """Sections of all samples, with keys that nobody knows, values of the wrong kind, and settings in other places."""
    chance = random.Random(seed)
    values: dict[str, Any] = {}
    for sample in chance.sample(SAMPLES, chance.randint(1, 2)):
        files.merge(values, {key: copy.deepcopy(value) for key, value in sample.items() if chance.random() < 0.7})
    texts = {key: values.pop(key) for key in TEXTS if isinstance(values.get(key), str)}
    for container, step in chance.sample(list(places(values)), 25):
        if isinstance(container, dict) and chance.random() < 0.4:
            step = f"unknown{chance.randrange(1000)}"
        container[step] = copy.deepcopy(chance.choice(ODD))
    settings = {"storage": values.get("storage"), "ingester": {"unknown": 1}, "overrides": {"block_retention": "1h"}}
    if chance.random() < 0.5:
        texts["config"] = yaml.safe_dump(settings).replace("{{", "")
    if chance.random() < 0.5:
        files.merge(values, {"tempo": {"structuredConfig": copy.deepcopy(settings)}})
    if isinstance(values.get("overrides"), str):
        del values["overrides"]
    return values | texts | {"traces": values.get("traces")}


def check(values: dict[str, Any]) -> None:
    move = convert(copy.deepcopy(values))
    leaves = move.old.leaves()
    sources = Counter(leaf.source for leaf in leaves)
    for path in scalars(values):
        assert sum(sources[path[:length]] for length in range(len(path) + 1)) == 1, path

    lines = report(move, each=True).partition("\nEach value\n")[2].split("\n\n")[0].splitlines()
    assert len(lines) == len(leaves)
    for leaf, line in zip(leaves, lines):
        assert re.fullmatch(rf"  {re.escape(leaf.name())}: (carried over|(replaced by|not needed:|to check:) .+)", line)
    # What somebody must look at is in the short report, by its name or by that of its section.
    short = report(move, each=False).partition("Before you install")[0]
    for leaf in leaves:
        sections = [f" {leaf.name(length)}.* " for length in range(1, len(leaf.source))]
        assert leaf.fate is not Fate.MANUAL or any(name in short for name in [f" {leaf.name()}\n", *sections])

    new = yaml.load(move.new.text(), yaml.CSafeLoader)
    assert new == move.new.values
    jsonschema.Draft7Validator(SCHEMA).validate(new)
    for leaf in leaves:
        if leaf.fate is Fate.CARRIED and isinstance(leaf.target[-1], int):
            assert leaf.value in files.find(new, leaf.target[:-1])
        elif leaf.fate is Fate.CARRIED and leaf.target[-1] != "minReplicas":
            assert files.find(new, leaf.target) == leaf.value, leaf.name()


@pytest.mark.parametrize("values", SAMPLES, ids=["1", "2", "all"])
def test_each_key_of_the_old_charts_is_known(values: dict[str, Any]) -> None:
    check(values)
    advice = {leaf.name(): leaf.why for leaf in convert(values).old.leaves() if leaf.fate is Fate.MANUAL}
    assert not {name: why for name, why in advice.items() if re.search("not known|does not take|another value", why)}


def test_each_value_has_exactly_one_fate() -> None:
    for seed in range(40):
        try:
            check(varied(seed))
        except Exception as problem:
            raise AssertionError(f"with varied({seed})") from problem


def test_unknown_keys_are_named_wherever_they_are() -> None:
    values = {
        "typo": 1,
        "global": {"typo": 1},
        "ingester": {"typo": 1, "config": {"typo": 1}, "extraArgs": ["-typo=hush"]},
        "config": "server:\n  typo: 1",
        "tempo": {"structuredConfig": {"querier": {"typo": 1}}},
        "overrides": "overrides:\n  shop:\n    typo: 1",
        "storage": {"trace": {"backend": "s3", "s3": {"bucket": "b", "typo": 1}}},
        "traces": {"otlp": {"grpc": {"enabled": True, "receiverConfig": {"typo": 1}}}},
    }
    said = report(convert(values), each=False).partition("Before you install")[0]
    assert sorted(re.findall(r"^    (\S*typo\S*)$", said, re.M)) == [
        "config.server.typo",
        "global.typo",
        "ingester.config.typo",
        "ingester.extraArgs[-typo]",
        "ingester.typo",
        "overrides.overrides.shop.typo",
        "storage.trace.s3.typo",
        "tempo.structuredConfig.querier.typo",
        "traces.otlp.grpc.receiverConfig.typo",
        "typo",
    ]
    assert "hush" not in said


def test_the_table_has_each_limit_that_vivace_shares_with_tempo() -> None:
    page = (ROOT / "docs/reference/limits.md").read_text().partition("## Keys")[2]
    items = re.findall(r"^- `([\w.]+)`(?!†).*?(?:Tempo's `([\w.]+)` works, too\.)?$", page, re.M)
    shared = {alias or re.sub(r"(?<=intrinsic_dimensions).*", "", key) for key, alias in items}
    carried = {key for key, why in TABLE["limits"].items() if why is None}
    assert carried - shared == {"compaction.compaction_disabled"}
    assert len(shared) > 40 and shared <= TABLE["limits"].keys()
