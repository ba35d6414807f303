"""Values by their keys, such as `kafka.sasl.mechanism`, and what Helm says after an installation."""

import copy
from collections.abc import Iterator
from typing import Any

import yaml

from chart import CHART, helm

Values = dict[str, Any]
DEFAULTS: Values = yaml.safe_load((CHART / "values.yaml").read_text())


def walk(values: Values, above: str = "") -> Iterator[tuple[str, Any]]:
    """Every key at any depth, with its value."""
    for key, value in values.items():
        yield above + key, value
        if isinstance(value, dict):
            yield from walk(value, f"{above}{key}.")


def having(values: Values, changes: Values) -> Values:
    """A copy with other values at some keys."""
    changed = copy.deepcopy(values)
    for key, value in changes.items():
        *above, last = key.split(".")
        section = changed
        for part in above:
            section = section.setdefault(part, {})
        section[last] = value
    return changed


def notes(values: Values) -> str:
    """The notes of an installation."""
    done = helm("install", "x", CHART, "--dry-run=client", "--namespace", "tracing", values=values)
    assert done.returncode == 0, done.stderr
    return done.stdout.split("NOTES:")[1]
