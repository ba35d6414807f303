"""The new values. They take only what the chart's schema takes, and are written with comments."""

import json
import re
import textwrap
from pathlib import Path
from typing import Any

import yaml

from migration.files import EXPONENT, Key, Values, find
from migration.old import key_of

CHART = Path(__file__).resolve().parents[1] / "charts/vivace"
SCHEMA = json.loads((CHART / "values.schema.json").read_text())
TYPES = {str: ["string"], bool: ["boolean"], int: ["integer", "number"], float: ["number"], list: ["array"]}
TYPES |= {dict: ["object"], type(None): ["null"]}
HEAD = "# Values for the chart vivace, made by migrate.py from those of Tempo's chart.\n"


class Dumper(yaml.SafeDumper):
    """Writes values as people do, and quotes texts that Helm would take for something else."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, indentless=False)

    def represent_list(self, data: list[Any]) -> yaml.SequenceNode:
        is_short = len(str(data)) < 90 and not any(isinstance(item, (dict, list)) for item in data)
        return self.represent_sequence("tag:yaml.org,2002:seq", data, flow_style=is_short)

    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_str(self, data: str) -> yaml.ScalarNode:
        is_ambiguous = EXPONENT.match(data) or re.fullmatch(r"[yYnN]|0o[0-7]+|[-+]?0\d+", data)
        return self.represent_scalar("tag:yaml.org,2002:str", data, "|" if "\n" in data else "'" * bool(is_ambiguous))


Dumper.add_representer(str, Dumper.represent_str)
Dumper.add_representer(list, Dumper.represent_list)


class AliasDumper(Dumper):
    """Writes a map that occurs again as an alias."""

    def ignore_aliases(self, data: Any) -> bool:
        return not isinstance(data, dict)


class New:
    def __init__(self) -> None:
        self.values: Values = {}
        self.comments: dict[Key, str] = {}
        self.ending = ""

    def get(self, key: str | Key) -> Any:
        return find(self.values, key_of(key))

    def set(self, key: str | Key, value: Any, comment: str = "") -> None:
        """Sets a value that is not set yet. A number as the last step of the key adds an item to a list."""
        *above, last = key = key_of(key)
        values = self.values
        for name in above[:-1] if isinstance(last, int) else above:
            values = values.setdefault(name, {})
        if isinstance(last, int):
            values.setdefault(above[-1], []).append(value)
        elif last not in values:
            values[last] = value
            self.comments.update({key: comment} if comment else {})

    def is_free(self, key: Key) -> bool:
        """Whether nothing is at the key, and nothing but maps on the way to it."""
        values: Any = self.values
        for name in key:
            if isinstance(name, int):
                return isinstance(values, list)
            if not isinstance(values, dict) or name not in values:
                return isinstance(values, dict)
            values = values[name]
        return False

    def text(self) -> str:
        order = list(SCHEMA["properties"])
        sections = [self.lines((name,), self.values[name]) for name in sorted(self.values, key=order.index)]
        return "\n".join([HEAD, *sections, *filter(None, [self.ending])])

    def lines(self, key: Key, value: Any) -> str:
        comment = "".join(f"# {line}\n" for line in textwrap.wrap(self.comments.get(key, ""), 110))
        if isinstance(value, dict) and any(other[: len(key)] == key != other for other in self.comments):
            inner = "".join(self.lines((*key, name), value[name]) for name in value)
            return f"{comment}{key[-1]}:\n{textwrap.indent(inner, '  ')}"
        return comment + yaml.dump({key[-1]: value}, Dumper=Dumper, sort_keys=False, width=120)


def schema_of(key: Key) -> Values | None:
    """What the chart takes at a key. None if it has no such value, or only a place for an old one."""
    part = SCHEMA
    for name in key:
        if part.get("type") and ("array" if isinstance(name, int) else "object") not in listed(part["type"]):
            return None
        others = part.get("items" if isinstance(name, int) else "additionalProperties", {})
        part = part.get("properties", {}).get(name, others)
        if part is False or part.get("$ref") == "#/definitions/old":
            return None
        part = SCHEMA["definitions"][part["$ref"].rsplit("/", 1)[1]] if "$ref" in part else part
    return part


def fits(key: Key, value: Any) -> bool:
    """Whether the chart's schema takes the value at this key."""
    part = schema_of(key)
    if part is None or value not in part.get("enum", [value]):
        return False
    if "type" in part and not set(TYPES[type(value)]) & set(listed(part["type"])):
        return False
    if isinstance(value, (dict, list)):
        inner = value.items() if isinstance(value, dict) else enumerate(value)
        return not part or all(fits((*key, name), value) for name, value in inner)
    if isinstance(value, str):
        return bool(re.search(part.get("pattern", ""), value))
    return value is None or value >= part.get("minimum", value)


def listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
