"""What only the single-binary chart has: one pod, its volume and its network policy."""

import re

from migration.move import Move
from migration.table import OFF


def convert(move: Move) -> None:
    move.new.set("standalone.enabled", True, "One pod runs all stages, without Kafka.")
    if move.old.value("standalone.replicas") not in (0, 1):
        advice = "there is one pod. More need Kafka (docs/guides/kubernetes.md#move-to-kafka)"
        move.manual(move.old.below("standalone.replicas"), advice)
    volume(move)
    network_policy(move)


def volume(move: Move) -> None:
    if move.old.value("persistence.enabled") is not True:
        move.unused(move.old.below("persistence"), OFF)
        move.before.append("Check `persistence`. Tempo had no volume; Vivace claims 20Gi of the default StorageClass.")
    if size := move.old.at("persistence.size"):
        is_too_small = re.fullmatch(r"\d{1,3}Mi?|0\.\d+Gi?", str(size.value))
        move.put(size, "persistence.size", "1Gi" if is_too_small else size.value)

    move.put(move.old.at("persistence.storageClassName"), "persistence.storageClass")
    move.moved("persistence.annotations", "persistence.annotations")
    fixed = [f"persistence.{name}" for name in ("enabled", "accessModes", "enableStatefulSetAutoDeletePVC")]
    move.unused(move.old.below(*fixed), "the pod always has a volume, which outlives the release")
    move.manual(move.old.below("persistence"), "Vivace gets a new volume: see `persistence` in the chart's README")
    if not move.new.get("storage.url"):
        move.before.append("Check that persistence.size is enough. At 80 % of it, Vivace deletes the oldest traces.")


def network_policy(move: Move) -> None:
    if move.old.value("networkPolicy.enabled") is not True:
        move.unused(move.old.below("networkPolicy"), OFF)
        return

    move.put(move.old.at("networkPolicy.enabled"), "networkPolicy.enabled")
    if move.old.value("networkPolicy.egress.enabled") is not True:
        move.unused(move.old.below("networkPolicy.egress"), OFF)
    move.lost(move.old.below("networkPolicy.egress"), "the pod may connect to any address: set networkPolicy.egress")

    if move.old.value("networkPolicy.allowExternal") is False:
        advice = "any pod may connect to Vivace: set networkPolicy.clients and networkPolicy.monitoring"
        move.lost(move.old.below("networkPolicy"), advice)
    names = ("allowExternal", "explicitNamespacesSelector", "ingress")
    move.unused(move.old.below(*(f"networkPolicy.{name}" for name in names)), "as before, any pod may connect")
