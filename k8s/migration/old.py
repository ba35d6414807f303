"""The configuration that Tempo had in force, as a list of leaves, each of which gets one fate.

A setting of Tempo can be written in several places: its file, a value of a chart or its default, the text in `config`,
`tempo.structuredConfig`, an argument. All get one key here, below `config`, so that each step knows one spelling.
Limits of tenants are below `limits.TENANT`, and their defaults below the tenant with an empty name.
Those of profiles are below `profiles.NAME`.
Guarantee: no leaf of the input leaves the list, except for its parts, and no fate is changed.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any

import yaml

from migration import flags, templates
from migration.files import Key, Values, find
from migration.sources import CONFIG_FILE, DISTRIBUTED, IGNORED, Source

TABLE = yaml.safe_load((Path(__file__).parent / "keys.yaml").read_text())
STAGES = ["distributor", "ingester", "querier", "queryFrontend", "compactor", "metricsGenerator"]
COMPONENTS = [*STAGES, "standalone", "memcached", "gateway", "defaults"]
# The sections whose variables and flags reach all stages.
COMMON = ["global", "defaults", "standalone"]
# The sections whose arguments are flags of Tempo.
PROCESSES = [*COMMON, *STAGES, "backendScheduler", "backendWorker", "blockBuilder", "liveStore"]
# The sections of Tempo's configuration that only one component reads.
READERS = {"compactor": "compactor", "backend_worker": "backendWorker"}
# Ranks: where a setting was written. Tempo takes the highest.
DEFAULT, VALUE, FILE, STRUCTURED, FLAG = range(-1, 4)
# Lists whose items have fates of their own.
ITEMS = {"extraArgs", "extraEnv", "extraVolumes", "extraVolumeMounts", "initContainers", "extraContainers"}
EMPTY = "they are empty"
PROFILES = "profiles"
# Maps in which a name has an effect even with an empty string, such as the label node-role.kubernetes.io/infra.
NAME_MAPS = re.compile(r"nodeSelector|labels|\w+Labels|dimensions")
DIMENSIONS = ("cost_attribution", "dimensions")


def key_of(key: str | Key) -> Key:
    return tuple(key.split(".")) if isinstance(key, str) else key


ALIASES = {key_of(old): key_of(new) for old, new in TABLE["aliases"].items()}
# The flat keys of Tempo's old overrides have underscores for dots, or lack their group.
FLAT = {name: key_of(key) for key in TABLE["limits"] for name in (key.replace(".", "_"), key.split(".", 1)[-1])}


class Fate(Enum):
    CARRIED = "carried over"
    REPLACED = "replaced"
    UNUSED = "not needed"
    MANUAL = "to check"


@dataclass(eq=False)
class Leaf:
    """A value that is no map, or an item of a list."""

    source: Key
    key: Key
    value: Any
    # Where two leaves have one key, Tempo uses that of the higher rank.
    rank: int = VALUE
    # What the indexes in `source` are called in the report.
    labels: dict[int, str] = field(default_factory=dict)
    fate: Fate | None = None
    why: str = ""
    # Where the new values have it, if they do.
    target: Key = ()
    parts: list["Leaf"] = field(default_factory=list)
    # Whether it protected data or access, and was not carried over.
    protects: bool = False
    # For a flag that reached the pods of only one stage.
    stage: str | None = None

    @property
    def is_default(self) -> bool:
        return self.rank == DEFAULT

    @property
    def is_empty(self) -> bool:
        if self.value == "" and len(self.key) > 1:
            return not NAME_MAPS.fullmatch(str(self.key[-2]))
        return self.value in (None, "", [], {})

    def name(self, length: int | None = None) -> str:
        """Its place in the old values, or the beginning of that."""
        steps = enumerate(self.source[:length])
        parts = (f"[{self.labels.get(at, step)}]" if isinstance(step, int) else f".{step}" for at, step in steps)
        return "".join(character if character.isprintable() else "?" for character in "".join(parts)[1:])

    def settle(self, fate: Fate, why: str, target: Key = ()) -> None:
        assert self.fate is None and not self.parts, f"{self.name()} has a fate already"
        self.fate, self.why, self.target = fate, " ".join(why.split()), target


class Old:
    def __init__(self, origin: Source, texts: dict[str, str], notes: list[str]) -> None:
        self.source = origin
        self.place = place = origin.place
        self.roots: list[Leaf] = []
        self.by_section: dict[str | int, list[Leaf]] = defaultdict(list)
        self.by_key: dict[Key, Leaf] = {}
        own = origin.with_defaults()
        for source, value in flattened(origin.values, ()):
            if source[: len(place)] != place and source[0] != "global":
                self.roots.append(Leaf(source, source, value, fate=Fate.UNUSED, why="they are for other charts"))
                continue
            key = source[len(place) :] if source[: len(place)] == place else source
            if len(key) == 1 and key[0] in texts:
                self.roots.append(Leaf(source, key, value, fate=Fate.UNUSED, why="--set-file takes their place"))
            elif value is None and find(origin.defaults, key):
                self.roots.append(Leaf(source, key, value, fate=Fate.UNUSED, why="they remove a default of the chart"))
            else:
                is_file = origin.kind == CONFIG_FILE or key[0] == "config"
                common = origin.common_key(key)
                rank = STRUCTURED if common[:2] == ("tempo", "structuredConfig") else FILE if is_file else VALUE
                self.add(Leaf(source, common, value, rank), own, notes)

        for name, text in texts.items():
            self.add(Leaf((name,), (name,), text, FILE if name == "config" else VALUE), own, notes)
        self.roots += items(Leaf(("flags",), ("standalone", "extraArgs"), origin.flags))
        for key, value in flattened({} if "config" in texts else origin.defaults, ()):
            if find(own, key) == value and origin.common_key(key)[0] != IGNORED:
                self.roots.append(Leaf(("(default)", *key), origin.common_key(key), value, DEFAULT))
        self.choose()

    def add(self, leaf: Leaf, own: Values, notes: list[str]) -> None:
        key = leaf.key
        if key in (("config",), ("overrides",), ("per_tenant_overrides",)) and isinstance(leaf.value, str):
            inner = [pair for part in templates.read(leaf.value, key[0], own, notes) for pair in flattened(part, ())]
            leaves = [Leaf(leaf.source + below, key + below, value, leaf.rank) for below, value in inner]
            self.roots += leaves or [Leaf(leaf.source, key, None, leaf.rank)]
        elif len(key) == 2 and key[1] in ITEMS and isinstance(leaf.value, list) and leaf.value:
            if key[0] in PROCESSES and key[1] == "extraArgs":
                leaf.value = flags.joined([str(word) for word in leaf.value if word is not None])
            self.roots += items(leaf)
        elif len(key) == 3 and key[:2] == ("standalone", "extraArgs"):
            # The single-binary chart has its flags as a map, and passes one without a value by its name alone.
            value = "true" if leaf.value is True else leaf.value
            without_value = (*leaf.source[:-1], str(key[2]).partition("=")[0])
            self.roots.append(Leaf(without_value, key, f"-{key[2]}={value}" if value else f"-{key[2]}"))
        else:
            self.roots.append(leaf)

    def version(self) -> int | None:
        """Tempo's major version, if it is certain. A chart's other values may be left over from before an upgrade."""
        if self.source.version:
            return self.source.version
        if tag := re.match(r"v?(\d+)\.", str(self.value("tempo.image.tag"))):
            return int(tag[1])

        # Tempo 3 does not start with these sections in its own configuration.
        removed = self.all_below("config.compactor") + self.all_below("config.ingester")
        return 2 if any(leaf.rank >= FILE for leaf in removed) else None

    def tenants(self) -> list[str]:
        """The names that have an entry in the overrides."""
        return list(dict.fromkeys(str(leaf.key[1]) for leaf in self.all_below("limits") if leaf.key[1]))

    def has_generator(self) -> bool:
        """One process runs its metrics-generator if its file says where that writes to."""
        targets = self.by_key.get(key_of("config.metrics_generator.storage.remote_write"))
        is_in_file = self.source.kind != DISTRIBUTED and targets and targets.rank == FILE and not targets.is_empty
        return bool(is_in_file) or self.value("metricsGenerator.enabled") is True

    def choose(self) -> None:
        """Gives each leaf its common key. Of those with one key, that which Tempo uses stays open."""
        candidates = [leaf for leaf in self.roots if leaf.fate is None]
        spellings: dict[Key, list[Leaf]] = defaultdict(list)
        for leaf in candidates:
            rename(leaf)
            spellings[leaf.key].append(leaf)
            self.by_section[leaf.key[0] if leaf.key else ""].append(leaf)

        has_generator = any(leaf.value is True for leaf in spellings.get(("metricsGenerator", "enabled"), []))
        stages = {stage for stage in STAGES if has_generator or stage != "metricsGenerator"}
        self.by_key = {key: choose_among(leaves, stages) for key, leaves in spellings.items()}

    def leaves(self) -> list[Leaf]:
        """All but the defaults that had no effect."""
        return [leaf for leaf in with_parts(self.roots) if not (leaf.is_default and leaf.fate is Fate.UNUSED)]

    def all_below(self, key: str | Key) -> list[Leaf]:
        """The leaves at a key and below it, with a fate or without."""
        key = key_of(key)
        return [leaf for leaf in with_parts(self.by_section[key[0]]) if leaf.key[: len(key)] == key]

    def below(self, *keys: str | Key) -> list[Leaf]:
        """The leaves at these keys and below them that say something and have no fate yet."""
        return [leaf for key in keys for leaf in self.all_below(key) if not (leaf.fate or leaf.is_empty)]

    def at(self, key: str | Key) -> Leaf | None:
        """The leaf at a key, if it says something and has no fate yet."""
        leaf = self.by_key.get(key_of(key))
        return leaf if leaf and not (leaf.fate or leaf.is_empty or leaf.parts) else None

    def value(self, key: str | Key, default: Any = None) -> Any:
        leaf = self.by_key.get(key_of(key))
        return default if leaf is None or leaf.is_empty else leaf.value

    def split(self, leaf: Leaf | None) -> list[Leaf]:
        """Replaces a list by its items, or a map by its leaves. Others have no parts."""
        if leaf and isinstance(leaf.value, list):
            leaf.parts = items(leaf)
        elif leaf and isinstance(leaf.value, dict):
            inner = flattened(leaf.value, ())
            leaf.parts = [Leaf(leaf.source + at, leaf.key + at, value, labels=leaf.labels) for at, value in inner]
        parts = leaf.parts if leaf else []
        self.by_key.update((part.key, part) for part in parts)
        return [part for part in parts if not part.is_empty]


def choose_among(leaves: list[Leaf], stages: set[str]) -> Leaf:
    """Returns the leaf that the new values follow, and settles the other spellings of its setting."""
    winner, *others = in_force(leaves, stages)
    for leaf in leaves:
        # Between values of the chart, its version decides. So the longest of their retentions must count.
        is_rival = leaf.key[-1:] == ("block_retention",) and leaf.rank == winner.rank and not leaf.is_empty
        if leaf is winner or is_rival:
            continue

        if leaf in others and not leaf.is_default and str(leaf.value) != str(winner.value):
            leaf.settle(Fate.MANUAL, f"Tempo's pods disagree, and the new values follow {winner.name()}")
        else:
            leaf.settle(Fate.UNUSED, EMPTY if leaf.is_empty else f"Tempo takes {winner.name()} instead")
    return winner


def in_force(leaves: list[Leaf], stages: set[str]) -> list[Leaf]:
    """The spellings of one setting that some pod may have applied, with the flags first."""
    # If the flags of one process repeat a setting, Tempo takes the last.
    last_flags = list({leaf.source[:-1]: leaf for leaf in leaves if leaf.rank == FLAG}.values())
    written = sorted((leaf for leaf in leaves if leaf.rank < FLAG), key=lambda leaf: (leaf.is_empty, -leaf.rank))
    if not last_flags:
        return written[:1]

    reader = reader_of(leaves[0].key)
    reached = {leaf.stage for leaf in last_flags}
    have_all_a_flag = None in reached or reached >= ({reader} if reader else stages)
    return last_flags if have_all_a_flag else last_flags + [leaf for leaf in written[:1] if not leaf.is_empty]


def reader_of(key: Key) -> str | None:
    """The only component that reads a key of Tempo's configuration."""
    return READERS.get(str(key[1]))


def with_parts(leaves: list[Leaf]) -> Iterator[Leaf]:
    for leaf in leaves:
        yield from with_parts(leaf.parts) if leaf.parts else [leaf]


def flattened(values: Values, above: Key) -> Iterator[tuple[Key, Any]]:
    for name, value in values.items():
        if isinstance(value, dict) and value:
            yield from flattened(value, (*above, name))
        else:
            yield (*above, name), value


def items(leaf: Leaf) -> list[Leaf]:
    """The items of a list. They are called by their names, and arguments by their flags: values may be secret."""
    found, taken = [], set()
    for index, value in enumerate(leaf.value):
        label = value.get("name") or value.get("host") if isinstance(value, dict) else None
        if isinstance(value, str) and leaf.key[-1] in ("extraArgs", "processors"):
            flag = re.match(r"-[\w.-]+" if leaf.key[-1] == "extraArgs" else r"[\w-]+", value)
            label = flag and flag[0]
        labels = leaf.labels | ({len(leaf.source): str(label)} if label and str(label) not in taken else {})
        taken.add(str(label))
        found.append(Leaf((*leaf.source, index), (*leaf.key, index), value, labels=labels))
    return found


def rename(leaf: Leaf) -> None:
    """Gives a leaf the key that all spellings of its setting share."""
    written = leaf.key
    if len(written) == 3 and written[0] in [*STAGES, *COMMON] and written[1] == "extraArgs":
        rename_flag(leaf, stage=str(written[0]) if written[0] in STAGES else None)
        return
    for _ in ("into the configuration", "within it"):
        length = next((length for length in range(len(leaf.key), 0, -1) if leaf.key[:length] in ALIASES), 0)
        if length:
            leaf.key = ALIASES[leaf.key[:length]] + leaf.key[length:]
    if written[:1] == ("traces",):
        leaf.key = tuple(step for step in leaf.key if step != "receiverConfig")
    if leaf.key[:2] == ("config", "overrides") and len(leaf.key) > 2:
        leaf.key = limit(leaf.key[2:], has_tenants=written[0] == "overrides") or leaf.key
    # A dimension without a label name is counted under its own name.
    if leaf.key[-3:-1] == DIMENSIONS and leaf.value is None:
        leaf.value = ""


def rename_flag(leaf: Leaf, stage: str | None) -> None:
    """Gives a flag the key of its setting, if its process reads that."""
    word = str(leaf.value)
    name, value = flags.name_of(word), flags.value_of(word)
    if name not in TABLE["flags"] or value == "" or not flags.is_one_flag(word):
        return

    key = key_of(TABLE["flags"][name])
    # The level of one component is not that of all.
    if stage and (name == "log.level" or reader_of(key) not in (None, stage)):
        return
    leaf.key, leaf.value, leaf.rank, leaf.stage = key, value, FLAG, stage


def limit(key: Key, has_tenants: bool) -> Key | None:
    """The common key of something in `overrides`. In early charts, the value of that name had the tenants."""
    if key[0] in TABLE["noLimits"]:
        return None
    section = "limits"
    if key[0] == PROFILES and len(key) > 2:
        section, tenant, rest = PROFILES, key[1], key[2:]
    elif key[0] == "overrides":
        tenant, rest = (key[1], key[2:]) if len(key) > 1 else ("", ())
    elif key[0] == "defaults":
        tenant, rest = "", key[1:]
    elif has_tenants and len(key) > 1 and key[0] not in FLAT:
        tenant, rest = key[0], key[1:]
    else:
        tenant, rest = "", key
    return (section, tenant, *(FLAT.get(rest[0], rest[:1]) if rest else ()), *rest[1:])
