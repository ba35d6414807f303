"""Says what the chart will refuse in the new values. Only the user can decide these, so nothing is chosen for them."""

import json
import re

from migration.move import Move
from migration.old import COMPONENTS

PUBLISHED = (
    "Set access.modes (docs/guides/kubernetes.md#tls-and-access-control) or, if a proxy checks all callers, "
    "access.checkedByProxy: true. The chart refuses {} without access control."
)
WITHOUT_TENANTS = (
    "Set multitenancyEnabled and access control, or remove the retentions from per_tenant_overrides. The chart refuses "
    "them, because all spans go to the tenant single-tenant, as they did in Tempo."
)
WITHOUT_BUCKET = "Set storage.url, or remove `storage`. The chart refuses the options of a bucket without its URL."


def explain(move: Move) -> None:
    """Runs when the new values are complete."""
    if keys := published_without_login(move):
        step = PUBLISHED.format(" and ".join(keys))
        move.new.set("access.checkedByProxy", False, f"TO DO: {step}")
        move.before.append(step)

    tenants = move.new.get("per_tenant_overrides") or {}
    named = [limits for tenant, limits in tenants.items() if tenant not in ("single-tenant", "*")]
    if move.new.get("multitenancyEnabled") is not True and re.search("retention|compaction_dis", json.dumps(named)):
        move.before.append(WITHOUT_TENANTS)

    if move.is_standalone and move.new.get("storage") and not move.new.get("storage.url"):
        move.before.append(WITHOUT_BUCKET)


def published_without_login(move: Move) -> list[str]:
    """The keys by which callers outside the cluster reach a stage, and do not pass the gateway's login."""
    has_login = move.new.get("basicAuth.existingSecret")
    keys = [] if has_login else [key for key in ("ingress.enabled", "route.enabled") if move.new.get(key)]

    for component in COMPONENTS:
        is_published = move.new.get((component, "service", "type")) in ("LoadBalancer", "NodePort")
        if is_published and not (component == "gateway" and has_login):
            keys.append(f"{component}.service.type")
        keys += [
            f"the hostPort in {component}.{name}"
            for name in ("initContainers", "extraContainers")
            if "hostPort" in json.dumps(move.new.get((component, name))) and not (component == "gateway" and has_login)
        ]
    return keys
