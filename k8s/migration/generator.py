"""The metrics-generator: where it writes, and that it waits for the switch, as its series are those of Tempo."""

import re

from migration.files import find
from migration.move import VARIABLE, Move, duration
from migration.old import FILE, Leaf

OLD = "config.metrics_generator"
SETTING = "VIVACE_METRICS_GENERATOR_"
DEFAULTS = "overrides.defaults.metrics_generator"
LABEL = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
OPTIONS = {
    "basic_auth.username": "USERNAME",
    "remote_timeout": "TIMEOUT",
    "sigv4.region": "AWS_REGION",
    "tls_config.ca_file": "CA_FILE",
    "tls_config.cert_file": "CERTIFICATE_FILE",
    "tls_config.key_file": "KEY_FILE",
}
SECRETS = {
    "authorization.credentials": "BEARER_TOKEN",
    "basic_auth.password": "PASSWORD",
    "bearer_token": "BEARER_TOKEN",
}
FROM_FILES = "credentials do not come from files: set remoteWrite.existingSecret"
UNUSED = {
    "name": "receivers are called by their address",
    "queue_config": "samples wait in the message log, not in a queue",
    "send_exemplars": "exemplars and native histograms are sent if they are made",
    "send_native_histograms": "exemplars and native histograms are sent if they are made",
}


def convert(move: Move) -> None:
    if not move.old.has_generator():
        return
    if move.is_server:
        move.before.append("Leave out remoteWrite.url while Tempo gets the same spans, or sums count each span twice.")
    else:
        comment = "SWITCH: true. Until then Tempo writes these series, and sums over both would count each span twice."
        move.new.set("metricsGenerator.enabled", False, comment)
        move.replaced([move.old.at("metricsGenerator.enabled")], "false, until the switch")
        move.switch.append("Set metricsGenerator.enabled: false for Tempo, and then true for Vivace.")
    processors(move)
    tenant_header(move)
    replicas = move.old.value("metricsGenerator.replicas")
    if isinstance(replicas, int) and replicas > 1:
        move.new.set(f"metricsGenerator.config.{SETTING}SLOTS", replicas, "So that all replicas share the work.")
    move.new.set(f"metricsGenerator.config.{SETTING}START_AGE", "0s", "Tempo has counted the spans before its start.")
    pairs(move, move.old.below(f"{OLD}.registry.external_labels"), "externalLabels")
    move.setting(move.old.at(f"{OLD}.registry.inject_tenant_id_as"), f"metricsGenerator.config.{SETTING}TENANT_LABEL")
    receivers(move)
    address = move.old.at("metricsGenerator.remoteWriteUrl")
    if move.old.value(f"{OLD}.storage.remote_write"):
        move.unused([address], "Tempo takes the addresses in remote_write instead")
    elif address:
        url(move, address, str(address.value))
    if not move.new.get("remoteWrite.url"):
        move.switch.append("Set remoteWrite.url, where the metrics-generator writes to.")


def processors(move: Move) -> None:
    """Without a list, Vivace would make metrics that Tempo does not."""
    key = f"{DEFAULTS}.processors"
    if move.new.get(key) is None and move.is_standalone and all(leaf.rank != FILE for leaf in move.old.leaves()):
        move.new.set(key, ["service-graphs", "span-metrics"])
        move.switch.append(f"Check {key}. Older versions of Tempo's chart ran these two by default; newer ones none.")
    move.new.set(key, [], "Tempo has none by default.")


def tenant_header(move: Move) -> None:
    leaf = move.old.at(f"{OLD}.storage.remote_write_add_org_id_header")
    if leaf and leaf.value is not True and move.new.get("multitenancyEnabled"):
        move.lost([leaf], "Vivace sends each tenant's name in X-Scope-OrgID, unless remoteWrite.headers has another")


def pairs(move: Move, leaves: list[Leaf], name: str) -> None:
    for leaf in leaves:
        if re.search(r"[,\n]", str(leaf.value)):
            move.manual([leaf], f"a value in remoteWrite.{name} cannot have a comma or a line break")
        elif name == "externalLabels" and not LABEL.fullmatch(str(leaf.key[-1])):
            move.manual([leaf], f"a name in remoteWrite.{name} has letters, digits and underscores, and no digit first")
        else:
            move.setting(leaf, ("remoteWrite", name, str(leaf.key[-1])))


def receivers(move: Move) -> None:
    def options(target: Leaf) -> dict:
        return {key: value for key, value in target.value.items() if key != "url" and key not in UNUSED}

    listed = move.old.at(f"{OLD}.storage.remote_write")
    targets = move.old.split(listed) if listed and isinstance(listed.value, list) else []
    targets = [target for target in targets if find(target.value, ["url"])]
    # Here all addresses get the same headers and credentials, and those of one must not reach another.
    alike = [target for target in targets if options(target) == options(targets[0])]
    advice = "all addresses in remoteWrite.url get the same headers and credentials, and this one had others"
    move.manual([target for target in targets if target not in alike], advice)
    urls = ",".join(str(target.value["url"]) for target in alike)
    for target in alike:
        move.old.split(target)
        url(move, move.old.at((*target.key, "url")), urls)
        receiver(move, target)


def url(move: Move, leaf: Leaf | None, urls: str) -> None:
    if re.search(r"//[^/,]*@", urls):
        move.manual([leaf], "it has credentials: write it without them into remoteWrite.url")
    else:
        move.setting(leaf, "remoteWrite.url", urls)


def receiver(move: Move, target: Leaf) -> None:
    def at(name: str) -> Leaf | None:
        return move.old.at(target.key + tuple(name.split(".")))

    setting = f"{SETTING}REMOTE_WRITE_"
    # A name without its password would keep all stages from starting.
    if not at("basic_auth.password"):
        move.manual(move.old.below((*target.key, "basic_auth")), FROM_FILES)
    for name, ending in OPTIONS.items():
        if leaf := at(name):
            move.setting(leaf, f"config.{setting}{ending}", duration(leaf.value) if ending == "TIMEOUT" else leaf.value)
    for name, ending in SECRETS.items():
        move.secret(at(name), setting + ending)
    if (kind := at("authorization.type")) and str(kind.value).lower() == "bearer":
        move.unused([kind], "a token is sent as `Bearer`")
    if skip := at("tls_config.insecure_skip_verify"):
        move.put(skip, f"config.{setting}TLS_VERIFY", move.expanded(str(skip.value)).lower() != "true")
    headers = move.old.below((*target.key, "headers"))
    secret = [leaf for leaf in headers if re.search("auth|key|token|secret", str(leaf.key[-1]), re.I)]
    if not move.is_server and any(not VARIABLE.search(str(leaf.value)) for leaf in secret):
        move.manual(headers, f"one is secret: put all, as NAME=VALUE, into a Secret for secretConfig.{setting}HEADERS")
    else:
        pairs(move, headers, "headers")
    for name, why in UNUSED.items():
        move.unused(move.old.below((*target.key, name)), why)
    files = [leaf for leaf in move.old.below(target.key) if str(leaf.key[-1]).endswith("_file")]
    move.manual(files, FROM_FILES)
    advice = "instead: filter_policies and dimensions of the processors (docs/reference/span-metrics.md)"
    move.manual(move.old.below((*target.key, "write_relabel_configs")), advice)
