"""Named profiles of overrides. Vivace has none, so each tenant gets the limits of the profile that it names."""

from collections import defaultdict

from migration.move import Move, seconds
from migration.old import PROFILES, Leaf
from migration.retention import OF_TENANT

UNNAMED = "no tenant names this profile"
UNKNOWN = "the input has no such profile: write its limits, and above all its retention, into the tenant's entry"


def convert(move: Move) -> None:
    """Runs before all steps that read limits."""
    profiles: dict[object, list[Leaf]] = defaultdict(list)
    for leaf in move.old.all_below(PROFILES):
        if not leaf.fate:
            profiles[leaf.key[1]].append(leaf)

    named = set()
    for reference in move.old.below("limits"):
        if reference.key[2:] != ("profile",):
            continue
        if (name := str(reference.value)) in profiles:
            named.add(name)
            expand(move, reference, profiles[name])
        else:
            move.lost([reference], UNKNOWN)

    move.replaced([leaf for name in named for leaf in profiles[name]], "the entries of the tenants that name it")
    move.manual(move.old.below(PROFILES), UNNAMED)


def expand(move: Move, reference: Leaf, profile: list[Leaf]) -> None:
    """Makes the limits of the profile parts of the reference, except for those that the tenant sets itself."""
    for leaf in profile:
        key = reference.key[:2] + leaf.key[2:]
        # A profile that names another one stays open, and is reported as unknown.
        own = None if key == reference.key else move.old.value(key)
        # Of two retentions, the longer one must count.
        if own is None or (key[2:] == OF_TENANT and seconds(own) < seconds(leaf.value)):
            reference.parts.append(Leaf(reference.source + leaf.key[2:], key, leaf.value, reference.rank))

    if not reference.parts:
        move.unused([reference], "the tenant sets all limits of its profile itself")
