"""How long traces are kept.

Guarantee: no tenant gets a shorter retention than it had in Tempo. Of several that Tempo may have applied, the longest
counts. One that the input does not show becomes "for ever", and the report says so first.
If a written retention applied only in some versions of a chart, it is kept, and the exit code is 3.
So it is for each one that is written and not carried over, also below an unknown key: protections.py finds these.
"""

import math
import re
from typing import Any

from migration import flags
from migration.files import Gap, Key, OverridesGap, find
from migration.limit_values import is_tenant
from migration.move import VARIABLE, Move, duration, is_zero, seconds
from migration.old import COMMON, FILE, STAGES, VALUE, Leaf, Old
from migration.sources import CONFIG_FILE, DISTRIBUTED, IGNORED, KINDS, SINGLE_BINARY

TEMPO_DEFAULT = KINDS[CONFIG_FILE]["retention"]
FOR_EVER = "0s"
# Tempo 2 deletes by the retention of its compactor, and Tempo 3 by that of its worker.
OF_COMPACTOR = ("config", "compactor", "compaction", "block_retention")
OF_WORKER = ("config", "backend_worker", "compaction", "block_retention")
COMPACTOR_DISABLED = ("config", "compactor", "disabled")
OF_TENANT = ("compaction", "block_retention")
# Keys that the chart ignores, although they were meant to set the retention.
MISPLACED = [("retention",), (IGNORED, "retention"), ("tempo", "retention")]
# Values seldom name a version, but these sections are those of Tempo 3.
OF_TEMPO_3 = ["backendScheduler", "backendWorker", "blockBuilder", "liveStore"]
OF_TEMPO_3 += [f"config.{name}" for name in ("backend_scheduler", "backend_worker", "ingest", "live_store")]
# Where the chart mounts the configuration and the overrides that it has made of the values.
CHART_CONFIG = "/conf/tempo.yaml"
OVERRIDES_FILES = ["/conf/overrides.yaml", "/runtime-config/overrides.yaml"]
SHORTER = "the longest retention that Tempo may have applied is kept, and this one is shorter"
NOTHING_DELETED = "Tempo seems to run no compactor or worker that deletes traces"
FLAG = re.compile(r"-[\w.-]*\.block-retention(=(?P<value>.*))?")


def convert(move: Move, texts: dict[str, str]) -> None:
    """Runs before all steps that settle whole sections."""
    missing = missing_files(move, texts)
    if missing:
        flags = " ".join(f"--set-file {name}" for name in missing)
        step = "Tempo reads files that are not in the input, so traces are kept for ever, and other settings are lost."
        move.has_unread_settings = True
        move.first.append(f"{step} Save these files, and convert again with\n{flags}")
        move.new.set("retention", FOR_EVER, "TO DO: for ever, since Tempo's retention is not known.")
        move.manual([*candidates(move), *move.old.below(("limits", "", *OF_TENANT))], "Tempo may have a longer one")
    else:
        of_installation(move, texts)
        warn_of_version(move)
    warn_of_shorter_default(move, texts)
    warn_of_unknown_switch(move)
    of_tenants(move)


def missing_files(move: Move, texts: dict[str, str]) -> list[str]:
    is_external = move.old.value("useExternalConfig") is True or has_other_config(move)
    # The flags of Tempo 3's own components have no common key.
    words = [str(word) for word in of_pods(move.old, "extraArgs")]
    named = [flags.value_of(word) for word in words if flags.name_of(word) == flags.OVERRIDES_FILE]
    path = next(iter(named), move.old.value("config.overrides.per_tenant_override_config"))
    missing = ["config=tempo.yaml"] if is_external and "config" not in texts else []

    has_tenants = bool(move.old.tenants())
    is_from_values = path in OVERRIDES_FILES and not is_external and (has_tenants or "config" not in texts)
    is_from_values &= not move.is_server
    has_unread_lines = any(isinstance(note, OverridesGap) for note in move.notes)
    is_elsewhere = (path and not is_from_values) or is_mounted(move.old, OVERRIDES_FILES)
    if "overrides" not in texts and (missing or has_unread_lines or is_elsewhere):
        missing.append("overrides=overrides.yaml")
    return missing


def has_other_config(move: Move) -> bool:
    """Whether a flag or a mount replaces the configuration that the chart has made."""
    words = [str(word) for word in of_pods(move.old, "extraArgs")]
    is_named = any(flags.name_of(word) == "config.file" and flags.value_of(word) != CHART_CONFIG for word in words)
    return not move.is_server and (is_named or is_mounted(move.old, [CHART_CONFIG]))


def is_mounted(old: Old, paths: list[str]) -> bool:
    return any(find(mount, ["mountPath"]) in paths for mount in of_pods(old, "extraVolumeMounts"))


def of_pods(old: Old, name: str) -> list[Any]:
    """The items of a list that each of Tempo's pods may have."""
    return [leaf.value for owner in (*COMMON, *STAGES, "backendWorker") for leaf in old.all_below((owner, name))]


def warn_of_version(move: Move) -> None:
    """Version 3 of the single-binary chart passes tempo.retention to the scheduler, although the worker deletes."""
    old = move.old
    if old.source.kind != SINGLE_BINARY or old.version() or old.value(OF_WORKER):
        return

    kept = move.new.get("retention")
    if length(kept) < length(TEMPO_DEFAULT):
        move.is_protection_in_doubt = True
        move.first.append(
            f"Convert again with --tempo-version 2 or --tempo-version 3. `retention: {kept}` is right for Tempo 2, "
            f"but Tempo 3 may have kept traces for {TEMPO_DEFAULT}, whatever tempo.retention says."
        )


def warn_of_shorter_default(move: Move, texts: dict[str, str]) -> None:
    """Newer charts ignore global_overrides, and a configuration that replaces the chart's may ignore any value."""
    common = move.new.get("retention")
    for leaf in move.old.below(("limits", "", *OF_TENANT)):
        may_be_ignored = "global_overrides" in leaf.source or (leaf.rank == VALUE and has_own_config(move.old, texts))
        if may_be_ignored and length(leaf.value) < length(common):
            move.is_protection_in_doubt = True
            move.first.append(
                f"Check that Tempo shows {leaf.name()} at /status/config, since its chart may have ignored the value. "
                f"If it is not there, remove it and convert again: it shortens the retention to {leaf.value}."
            )


def warn_of_unknown_switch(move: Move) -> None:
    """A variable or a template may have switched the compactor off."""
    leaf = move.old.at(COMPACTOR_DISABLED)
    if leaf and not isinstance(leaf.value, bool):
        move.is_protection_in_doubt = True
        move.first.append(f"Write true or false for {leaf.name()}, and convert again. It was taken as true.")


def candidates(move: Move) -> dict[Leaf, Any]:
    """All values that may have been the retention of the installation, or were meant to be."""
    found = {}
    for leaf in move.old.leaves():
        # A tenant called `defaults` was meant for all.
        if leaf.fate or leaf.is_empty or (leaf.key[0] == "limits" and leaf.key[1] != "defaults"):
            continue
        if leaf.key[-1] == "block_retention" or leaf.key in MISPLACED:
            found[leaf] = leaf.value
        elif leaf.key[1:2] == ("extraArgs",) and (flag := FLAG.fullmatch(str(leaf.value))):
            found[leaf] = flag["value"]
    return found


def of_installation(move: Move, texts: dict[str, str]) -> None:
    written = {leaf: resolved(move, leaf, value) for leaf, value in candidates(move).items()}
    longest = max(written, key=lambda leaf: length(written[leaf]), default=None)
    unwritten, why = default(move, texts)

    of_other_chart = KINDS[DISTRIBUTED]["retention"]
    may_be_other_chart = move.old.source.kind == SINGLE_BINARY and move.old.source.is_guessed
    if may_be_other_chart and (unwritten is None or length(unwritten) < length(of_other_chart)):
        unwritten = of_other_chart
        why = "It is the default of tempo-distributed, which these values also fit."

    if longest and (unwritten is None or length(written[longest]) >= length(unwritten)):
        move.new.set("retention", written[longest])
    else:
        move.new.set("retention", unwritten, why)
        if unwritten != KINDS[move.old.source.kind]["retention"]:
            move.first.append(f"Check `retention: {unwritten}`. {why} Tempo shows its own at /status/config.")
        else:
            move.notes.append(f"Unless an override has another, the retention is {unwritten}. {why}")

    for leaf, value in written.items():
        if length(value) == length(move.new.get("retention")):
            move.put(leaf, "retention", move.new.get("retention"))
        elif leaf.is_default:
            move.unused([leaf], SHORTER)
        else:
            move.manual([leaf], SHORTER)


def default(move: Move, texts: dict[str, str]) -> tuple[str | None, str]:
    """The retention that Tempo may have applied although no value names it, and why."""
    old = move.old
    usual = KINDS[old.source.kind]["retention"]
    has_worker = may_have_worker(old)
    if may_delete_nothing(old):
        return FOR_EVER, f"Traces are kept for ever, since {NOTHING_DELETED}."

    # A configuration that replaces that of the chart has neither its defaults, nor perhaps its values.
    is_own_config = has_own_config(old, texts)
    deciding = old.at(OF_WORKER if has_worker else OF_COMPACTOR)
    if deciding and not deciding.is_default and (deciding.rank > 0 or not is_own_config):
        # Tempo 3 needs Kafka. Without it, the worker may be off, and the compactor have its default.
        may_be_off = has_worker and not old.at(OF_COMPACTOR) and not old.below("config.ingest")
        may_be_off &= not move.is_standalone
        return (usual if may_be_off else None), "The default of the compactor of tempo-distributed."
    if any(isinstance(note, Gap) for note in move.notes):
        return FOR_EVER, "Traces are kept for ever, since a part of the input was not read."
    if has_worker or is_own_config:
        owner = "worker" if has_worker else "configuration"
        return TEMPO_DEFAULT, f"It is the default of Tempo, whose {owner} has no block_retention."
    return usual, f"It is the default of {old.source.title}. That of Vivace is 14d."


def has_own_config(old: Old, texts: dict[str, str]) -> bool:
    return "config" in texts or any(leaf.rank == FILE for leaf in old.leaves())


def may_have_worker(old: Old) -> bool:
    if (old.version() or 0) >= 3:
        return True
    has_signs = any(not leaf.is_empty for key in OF_TEMPO_3 for leaf in old.all_below(key))
    return has_signs and old.value("backendScheduler.enabled") is not False


def may_delete_nothing(old: Old) -> bool:
    is_worker_off = old.value("backendScheduler.enabled") is False or old.value("backendWorker.replicas") == 0
    if may_have_worker(old) and not is_worker_off:
        return False

    # Tempo 3 has no compactor, and its clusters need Kafka.
    version = old.version() or (3 if old.value("config.ingest.kafka.address") else 2)
    return version >= 3 or is_compactor_off(old)


def is_compactor_off(old: Old) -> bool:
    return (
        old.value("compactor.replicas") == 0
        or old.value("compactor.enabled") is False
        or old.value(COMPACTOR_DISABLED, False) is not False
    )


def of_tenants(move: Move) -> None:
    written = {}
    keeps_all = may_delete_nothing(move.old)
    for leaf in move.old.below("limits"):
        if leaf.key[2:] != OF_TENANT or (leaf.key[1] and not is_tenant(leaf.key[1])):
            continue
        if is_zero(leaf.value):
            move.unused([leaf], "0 means the default retention in Tempo, but for ever here")
        elif keeps_all:
            move.manual([leaf], f"these had no effect, since {NOTHING_DELETED}")
        else:
            written[leaf] = resolved(move, leaf, leaf.value)

    kept: dict[str, str] = {}
    for leaf in sorted(written, key=lambda leaf: -length(written[leaf])):
        tenant = leaf.key[1]
        longest = kept.setdefault(tenant, written[leaf])
        if length(written[leaf]) < length(longest):
            move.manual([leaf], SHORTER)
        else:
            by = "per_tenant_overrides" if tenant else "overrides.defaults"
            move.put(leaf, target(tenant, longest), longest, why=by)

    for tenant in kept:
        if "*" in tenant and tenant != "*":
            move.is_protection_in_doubt = True
            move.first.append(f"List the tenants that need the retention of {tenant}: a name is no pattern in Vivace.")

    # In Tempo, an entry without a retention has that of the installation. Here it would inherit a shorter one.
    common = move.new.get("retention")
    if any(length(kept[name]) < length(common) for name in ("", "*") if name in kept):
        for tenant in move.old.tenants():
            if tenant not in kept and is_tenant(tenant):
                move.new.set(target(tenant, common), common)


def target(tenant: str, retention: str) -> Key:
    scope = ("per_tenant_overrides", tenant) if tenant else ("overrides", "defaults")
    return scope + (("retention", "keep") if retention == FOR_EVER else OF_TENANT)


def resolved(move: Move, leaf: Leaf, value: Any) -> str:
    """The duration as the chart takes it. For ever, if it depends on a template or on an unknown variable."""
    text = duration(VARIABLE.sub(lambda variable: value_of(move, variable), str(value)))
    if seconds(text):
        return text
    if not is_zero(text):
        move.is_protection_in_doubt = True
        move.first.append(f"Replace the retention of 0s, which is for ever: the value of {leaf.name()} is not known.")
    return FOR_EVER


def value_of(move: Move, variable: re.Match[str]) -> str:
    """The value of a variable for the components that delete, if all that set it agree."""
    owners = (*COMMON, "compactor", "backendScheduler", "backendWorker")
    items = [leaf.value for owner in owners for leaf in move.old.all_below((owner, "extraEnv"))]
    values = {str(item.get("value", variable[0])) for item in items if find(item, ["name"]) == variable[1]}
    if not values and variable[2] and not any(move.old.value((owner, "extraEnvFrom")) for owner in owners):
        # Only the values of a chart show which variables the pods have.
        if move.is_server or not move.old.source.values:
            move.is_protection_in_doubt = True
            move.first.append(f"Check that Tempo does not set {variable[1]}. Its default was used for a retention.")
        return variable[2]
    return values.pop() if len(values) == 1 else variable[0]


def length(retention: str) -> float:
    return seconds(retention) or math.inf
