"""What the values say about pods, as far as it must change: the rest is carried over by its name."""

import json
import re
from typing import Any

from migration import flags
from migration.files import find
from migration.move import Move
from migration.old import COMPONENTS, PROCESSES, STAGES, Leaf

OWNERS = [*COMPONENTS, "global"]
OF_GO = re.compile(r"GO(GC|MEMLIMIT|MAXPROCS|DEBUG|TRACEBACK)")
# The helpers that give a selector: "tempo.selectorLabels" with a component, and older ones such as
# "tempo.ingesterSelectorLabels".
SELECTOR = re.compile(r'include\s+"tempo\.\w*[sS]electorLabels"\s+(\(dict[^()]*\)|[.$])')
# Where Tempo has its configuration and its data.
FOLDERS = re.compile(r"/(conf|runtime-config|var/tempo)(/.*)?")
PARTITIONS = 16


def convert(move: Move) -> None:
    for owner in OWNERS:
        arguments(move, owner)
        variables(move, owner)
    # `defaults` first: components may mount its volumes.
    for component in reversed(COMPONENTS):
        volumes(move, component)
        placement(move, component)
        autoscaling(move, component)
        move.moved((component, "dnsConfigOverides", "dnsConfig"), (component, "dnsConfig"))
        move.replaced(move.old.below((component, "dnsConfigOverides", "enabled")), f"{component}.dnsConfig")
    labels(move)
    images(move)
    for key in ("tempo.securityContext", "tempo.podSecurityContext"):
        for leaf in move.old.all_below(key):
            # On OpenShift, the cluster chooses them.
            if leaf.value is None and leaf.key[-1] in ("runAsUser", "runAsGroup", "fsGroup") and not leaf.fate:
                move.put(leaf, ("defaults", "podSecurityContext", leaf.key[-1]))
    memcached(move)
    # The chart refuses defaults that no running stage would use.
    without = [stage for stage in STAGES if not move.old.below((stage, "resources"))]
    if without == ["metricsGenerator"] and move.new.get("metricsGenerator"):
        move.moved("defaults.resources", "metricsGenerator.resources")
    elif without in ([], ["metricsGenerator"]):
        move.unused(move.old.below("defaults.resources"), "each stage has resources of its own")


def memcached(move: Move) -> None:
    """The old chart has it by default. Here it stays off, unless the old values show that somebody cares."""
    if move.old.value("memcached.enabled") is not False:
        move.unused(move.old.below("memcached.host"), "queriers find the chart's memcached by themselves")
        if move.old.below("memcached"):
            move.put(move.old.at("memcached.enabled"), "memcached.enabled")
            move.new.set("memcached.enabled", True)
    for cache in move.old.split(move.old.at("config.cache.caches")):
        if re.search(r"(\}\}|__template__|tempo)-memcached", json.dumps(cache.value)):
            move.unused([cache], "queriers find the chart's memcached by themselves")


def hidden_flags(move: Move) -> None:
    """Runs before the steps that settle whole components."""
    items = move.old.below(*((process, "extraArgs") for process in PROCESSES))
    hiding = [leaf for leaf in items if not flags.is_one_flag(str(leaf.value))]
    move.lost(hiding, "this may hide any setting: write each flag as one item, -name=value, and convert again")


def arguments(move: Move, owner: str) -> None:
    is_size = False
    for leaf in move.old.below((owner, "extraArgs")):
        text = str(leaf.value)
        flag, value = flags.name_of(text), flags.value_of(text)
        if owner == "memcached":
            # A number may be an argument of its own.
            is_size = bool(re.match(r"-[mcI]|--(memory-limit|conn-limit|max-item-size)", text)) or (
                is_size and not text.startswith("-")
            )
            if is_size:
                move.unused([leaf], "the chart sets the sizes of memcached, by its memory limit")
        elif owner == "gateway":
            continue
        elif flag == "log.level" and value:
            move.setting(leaf, (owner, "config", "VIVACE_LOG_LEVEL"), value)
        elif flag in ("config.expand-env", "config.file"):
            move.unused([leaf], "settings are environment variables")
        elif flag == "mem-ballast-size-mbs":
            move.unused([leaf], "Vivace is no program in Go: memory follows the limit of the container")
        else:
            move.manual([leaf], "an argument of Tempo: look for a setting of this kind in docs/reference/settings.md")


def variables(move: Move, owner: str) -> None:
    for leaf in move.old.below((owner, "extraEnv")):
        name = str(find(leaf.value, ["name"]))
        if not isinstance(leaf.key[-1], int) or not isinstance(leaf.value, dict):
            move.manual([leaf], "this is no list of variables")
        elif OF_GO.fullmatch(name):
            move.unused([leaf], "Vivace is no program in Go: memory follows the limit of the container")
        elif name.startswith(("OTEL_", "JAEGER_")):
            move.manual([leaf], "for traces of Vivace itself, set config.VIVACE_TRACING_ENDPOINT")
        else:
            move.put(leaf, leaf.key)


def volumes(move: Move, component: str) -> None:
    for leaf in move.old.below((component, "extraVolumes")):
        if find(leaf.value, ["persistentVolumeClaim"]):
            move.manual([leaf], "Tempo uses this claim, and Vivace must not share it")
        else:
            move.put(leaf, leaf.key)
    carried = [volume for owner in ("defaults", component) for volume in move.new.get((owner, "extraVolumes")) or []]
    names = [find(volume, ["name"]) for volume in carried]
    for leaf in move.old.below((component, "extraVolumeMounts")):
        if FOLDERS.fullmatch(str(find(leaf.value, ["mountPath"]))) or find(leaf.value, ["name"]) not in names:
            move.manual([leaf], "it mounts a volume or a folder of Tempo")
    for leaf in move.old.below((component, "initContainers"), (component, "extraContainers")):
        mounts = find(leaf.value, ["volumeMounts"])
        if isinstance(mounts, list) and any(find(mount, ["name"]) not in names for mount in mounts):
            move.manual([leaf], "it mounts a volume or a folder of Tempo")


def placement(move: Move, component: str) -> None:
    """Selectors of Tempo's pods become those of Vivace's."""
    own = re.sub("[A-Z]", lambda letter: f"-{letter[0].lower()}", component)

    def selector(call: re.Match[str]) -> str:
        named = re.search(r'"component"\s+"([\w-]+)"', call[1])
        return f'include "vivace.selector" (list $ "{named[1] if named else own}")'

    def changed(value: Any, name: Any = None) -> Any:
        if isinstance(value, dict):
            label = value.get("key")
            return {key: changed(inner, label if key == "values" else key) for key, inner in value.items()}
        if isinstance(value, list):
            return [changed(inner, name) for inner in value]
        if not isinstance(value, str):
            return value
        if name in ("app.kubernetes.io/name", "app.kubernetes.io/instance") and "tempo" in value:
            return "vivace"
        text = re.sub(r"(app\.kubernetes\.io/(name|instance):\s*)\S*tempo\S*?(?=[\s,}]|$)", r"\1vivace", value)
        return SELECTOR.sub(selector, text)

    leaves = move.old.below((component, "affinity"), (component, "topologySpreadConstraints"))
    for leaf in leaves:
        move.put(leaf, leaf.key, changed(leaf.value), "the same, with selectors of Vivace's pods")
    text = json.dumps(move.new.get((component, "affinity")))
    if "podAntiAffinity" in text and "required" in text and "vivace" not in text:
        move.notes.append(f"If {component}.affinity selects Tempo's pods, too, Vivace's need other nodes than these.")


def autoscaling(move: Move, component: str) -> None:
    key = (component, "autoscaling")
    keda = move.old.at((*key, "keda", "enabled"))
    if keda and keda.value is True:
        move.put(keda, (*key, "type"), "keda")
        move.put(move.old.at((*key, "enabled")), (*key, "enabled"))
        move.new.set((*key, "enabled"), True)
        for trigger in move.old.split(move.old.at((*key, "keda", "triggers"))):
            if re.search("tempo", json.dumps(trigger.value), re.I):
                move.replaced([trigger], "the chart's own trigger: this one measures Tempo")
                if address := find(trigger.value, ["metadata", "serverAddress"]):
                    move.new.set("keda.prometheus.serverAddress", str(address))
            else:
                move.put(trigger, (*key, "triggers", trigger.key[-1]))
        move.moved((*key, "keda", "advanced", "horizontalPodAutoscalerConfig", "behavior"), (*key, "behavior"))
        for name in ("minReplicas", "maxReplicas"):
            move.put(move.old.at((*key, "keda", name)), (*key, name))
        move.manual(move.old.below((*key, "keda")), "the chart leaves this option of KEDA at its default")
        move.unused(move.old.below((*key, "hpa")), "they were switched off")
    else:
        move.unused(move.old.below((*key, "keda")), "they were switched off")
        move.replaced(move.old.below((*key, "hpa", "enabled")), f"{component}.autoscaling.enabled")
        move.moved((*key, "hpa"), key)
    # Without a value, it switches the old chart's target off.
    target = "targetCPUUtilizationPercentage"
    for leaf in move.old.all_below((*key, target)) + move.old.all_below((*key, "hpa", target)):
        has_other = any(move.old.value((*key, *hpa, "targetMemoryUtilizationPercentage")) for hpa in ((), ("hpa",)))
        if leaf.value is None and not leaf.fate and has_other and move.old.value((*key, "enabled")):
            move.put(leaf, (*key, target))


def labels(move: Move) -> None:
    port = str(move.old.value("config.server.http_listen_port", 3100))
    for owner in ("tempo", *STAGES, "standalone", "defaults"):
        for leaf in move.old.below((owner, "podAnnotations")):
            if "port" in str(leaf.key[-1]).lower() and str(leaf.value) == port != "3200":
                move.put(leaf, ("defaults" if owner == "tempo" else owner, *leaf.key[1:]), "3200")
    # The old chart gives `commonLabels` to pods, too.
    for leaf in move.old.below("global.commonLabels"):
        if move.put(leaf, leaf.key) and not move.old.value(("global", "podLabels", *leaf.key[2:])):
            move.new.set(("global", "podLabels", *leaf.key[2:]), move.new.get(leaf.key))


def images(move: Move) -> None:
    registries: list[Leaf] = move.old.below(*((owner, "image", "registry") for owner in (*OWNERS, "tempo")))
    move.unused([leaf for leaf in registries if leaf.value == "docker.io"], "they name an image of Tempo")
    for owner in ("tempo", *STAGES):
        names = ("repository", "tag", "digest")
        move.unused(move.old.below(*((owner, "image", name) for name in names)), "they name an image of Tempo")


def complete(move: Move) -> None:
    """Adds what the new values need where the charts have different defaults."""
    for component in COMPONENTS:
        for context in ("podSecurityContext", "securityContext"):
            if move.new.get((component, context, "runAsUser")) == 0:
                move.new.set((component, context, "runAsNonRoot"), False)
        strategy = move.new.get((component, "strategy"))
        if find(strategy, ["type"]) == "Recreate":
            strategy["rollingUpdate"] = None
        elif str(find(strategy, ["rollingUpdate", "maxSurge"])) in ("0", "0%"):
            # Kubernetes refuses two zeros.
            strategy["rollingUpdate"].setdefault("maxUnavailable", 1)
        scaling = move.new.get((component, "autoscaling")) or {}
        if scaling.get("minReplicas") == 0 and not scaling.get("triggers"):
            scaling["minReplicas"] = 1
            move.notes.append(f"{component}.autoscaling.minReplicas is 1: no trigger would start the first pod.")
    keys = ("ingester.replicas", "ingester.autoscaling.maxReplicas", "metricsGenerator.replicas")
    most = max((move.new.get(key) or 0 for key in keys), default=0)
    if most > PARTITIONS:
        move.new.set("topics.partitions", most, "More pods of a stage than partitions would have nothing to do.")
    if any(move.new.get((stage, key)) for stage in (*STAGES, "standalone") for key in ("replicas", "resources")):
        move.notes.append("Replicas and resources are still those of Tempo. Compare them with docs/reference/sizing.md.")
