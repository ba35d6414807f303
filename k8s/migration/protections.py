"""Finds the settings that protected data or access, and were not carried over. They give exit code 3."""

import re

from migration.files import find
from migration.move import Move
from migration.old import PROFILES, TABLE, Fate, Leaf, with_parts
from migration.sources import DISTRIBUTED, IGNORED, SINGLE_BINARY_STORAGE
from migration.tenants import LIMITS

CODE_UNPROTECTED = 3
PROTECTS = re.compile("|".join(TABLE["protects"]), re.IGNORECASE)
HARMLESS = re.compile("|".join(TABLE["harmless"]))
RETENTION = re.compile("|".join(TABLE["retains"]), re.IGNORECASE)
NO_RETENTION = re.compile("|".join(TABLE["retainsNoTraces"]), re.IGNORECASE)
# In a list, or in a text such as a ConfigMap of extraObjects.
INNER_RETENTION = re.compile(r"(?<!compacted.)block.retention")
HOURS_OR_MORE = re.compile(r"\b[1-9][\d.]*[hdwy](?![a-z])")


def mark(move: Move) -> None:
    """Runs when each leaf has its fate. Words decide, so that a key of a later Tempo counts, too."""
    for leaf in move.old.leaves():
        was_in_force = leaf.key[0] != IGNORED or move.old.source.is_guessed
        if leaf.fate is Fate.MANUAL and was_in_force and not leaf.is_default:
            leaf.protects |= is_protection(words(leaf))
    warn_of_unread_bucket(move)


def possible_retentions(move: Move) -> list[Leaf]:
    """The leaves that may say how long traces are kept, except for those that are carried over or had no effect."""
    leaves = [leaf for leaf in move.old.leaves() if not (leaf.is_default or leaf.is_empty)]
    return [leaf for leaf in leaves if leaf.fate in (None, Fate.MANUAL) and may_be_retention(leaf)]


def may_be_retention(leaf: Leaf) -> bool:
    key = words(leaf)
    is_named = RETENTION.search(key) and not NO_RETENTION.search(key)
    # A later Tempo may give a tenant's retention any name.
    is_unknown_period = is_unknown_limit(leaf) and HOURS_OR_MORE.search(str(leaf.value))
    return bool(is_named or is_unknown_period or INNER_RETENTION.search(str(leaf.value)))


def is_unknown_limit(leaf: Leaf) -> bool:
    key = leaf.key[2:]
    return leaf.key[0] in ("limits", PROFILES) and not any(key[: len(known)] == known for known in LIMITS)


def mark_retentions(move: Move, leaves: list[Leaf]) -> None:
    """Runs when each leaf has its fate. A section that is not needed as a whole may still hide a retention."""
    for leaf in with_parts(leaves):
        if leaf.fate is Fate.MANUAL:
            leaf.protects = True
        elif leaf.fate is Fate.UNUSED and may_be_retention(leaf):
            move.is_protection_in_doubt = True
            move.first.append(f"Check {leaf.name()}. It may set a retention, and is not carried over.")


def warn_of_unread_bucket(move: Move) -> None:
    """If tempo-distributed is a wrong guess, the result lacks the bucket."""
    source = move.old.source
    storage = find(source.values, (*source.place, *SINGLE_BINARY_STORAGE.split(".")))
    if storage and source.is_guessed and source.kind == DISTRIBUTED:
        move.first.append(f"`{SINGLE_BINARY_STORAGE}` was not read. If you run the single binary, add --from tempo.")
        move.is_protection_in_doubt = True


def is_protection(key: str) -> bool:
    return bool(PROTECTS.search(key)) and not HARMLESS.search(key)


def words(leaf: Leaf) -> str:
    """The key without the name of a tenant, but with that of a flag, and with the kinds of Kubernetes objects."""
    key = leaf.key[2:] if leaf.key[0] in ("limits", PROFILES) else leaf.key
    items = leaf.value if isinstance(leaf.value, list) else []
    kinds = [find(item, ["kind"]) or re.findall(r"^kind: *(\w+)", str(item), re.MULTILINE) for item in items]
    flags = leaf.labels.values() if "extraArgs" in key else []
    return ".".join(map(str, [*key, *flags, *filter(None, kinds)]))


def exit_code(move: Move) -> int:
    has_lost_protection = any(leaf.protects for leaf in move.old.leaves())
    return CODE_UNPROTECTED if has_lost_protection or move.has_unread_settings or move.is_protection_in_doubt else 0
