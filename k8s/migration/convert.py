"""The steps of a conversion in their order, and what concerns the installation as a whole."""

import math

from migration import (
    default_limits,
    generator,
    ingress,
    pods,
    profiles,
    protections,
    receivers,
    refusals,
    retention,
    sources,
    standalone,
    storage,
    table,
    tenants,
    tls,
)
from migration.files import Values
from migration.move import SECRET, Move, duration, seconds
from migration.old import Old

INSTALL = "Install in Tempo's namespace, which has its Secrets:\nhelm install vivace k8s/charts/vivace -f values.yaml"
# Tempo puts the first before all its paths, and the second before those of its API.
PREFIXES = ["config.server.http_path_prefix", "config.http_api_prefix"]


def convert(values: Values) -> Move:
    """Converts an input that needs no other file."""
    notes: list[str] = []
    return convert_source(sources.identify(values, notes), {}, notes)


def convert_source(source: sources.Source, texts: dict[str, str], notes: list[str]) -> Move:
    """Each leaf of the input has a fate afterwards."""
    move = Move(Old(source, texts, notes), notes)
    profiles.convert(move)
    retention.convert(move, texts)
    other_retentions = protections.possible_retentions(move)
    table.switched_off(move)

    steps = [pods.hidden_flags, history, paths, storage.convert, tenants.convert, generator.convert]
    steps += [receivers.convert, tls.kafka, tls.caches]
    if source.kind == sources.SINGLE_BINARY:
        steps.append(standalone.convert)
    if move.is_server:
        steps += [one_server, table.convert]
    else:
        steps += [minio, storage.account, ingress.convert, pods.convert, table.convert, pods.complete]
        steps += [storage.credentials, refusals.explain, required]
    for step in (*steps, default_limits.convert, timings, labels, protections.mark):
        step(move)
    protections.mark_retentions(move, other_retentions)
    return move


def one_server(move: Move) -> None:
    pods.arguments(move, "standalone")
    if move.old.value("config.target", "all") != "all":
        advice = "these settings are for one process. For a cluster, convert with --set-file config=FILE"
        move.manual([move.old.at("config.target")], advice)
    if move.new.get("storage.url") and not any(move.new.get(("config", key)) for key in storage.KEYS):
        move.before.append("Add credentials for the bucket (docs/reference/buckets.md). Tempo's file has none.")
    move.before.append(
        "Give Vivace a data folder of its own: mount a volume at /data, or set VIVACE_DATA_DIR. "
        "It has Tempo's ports, so change the *_LISTEN settings to run both on one host."
    )


def timings(move: Move) -> None:
    """Vivace does not start if these settings exceed others."""
    reload = math.ceil(seconds(move.new.get("config.VIVACE_OVERRIDES_RELOAD")))
    if reload > 60:
        move.new.set("config.VIVACE_DISTRIBUTOR_OVERRIDES_SETTLE", f"{2 * reload}s")

    delay = math.ceil(seconds(move.new.get("distributor.config.VIVACE_DISTRIBUTOR_SHUTDOWN_DELAY")))
    if delay:
        move.new.set("distributor.config.VIVACE_SHUTDOWN_GRACE", f"{delay + 45}s")
    if delay and not move.is_server:
        pod = "standalone" if move.is_standalone else "distributor"
        move.new.set((pod, "terminationGracePeriodSeconds"), delay + 60)


def minio(move: Move) -> None:
    if move.old.value("minio.enabled") is True:
        move.before.append("Find a store that outlives Tempo: the MinIO of its chart is removed with its release.")


def api_prefix(old: Old) -> str:
    return "".join(str(old.value(key, "")).rstrip("/") for key in PREFIXES)


def paths(move: Move) -> None:
    setting = "queryFrontend.config.VIVACE_QUERY_FRONTEND_HTTP_API_PREFIX"
    for key in PREFIXES:
        move.setting(move.old.at(key), setting, api_prefix(move.old))
    if move.old.value("config.server.http_path_prefix", "/") != "/":
        move.switch.append("Point your own probes and scrapes at /ready and /metrics, without http_path_prefix.")


def history(move: Move) -> None:
    """Names of its own, and the old ones for the address of Tempo."""
    old = move.old
    name = str(old.value("nameOverride", "tempo"))
    name = old.value("fullnameOverride") or ("tempo" if name in "tempo" else f"tempo-{name}")
    port = old.value("queryFrontend.service.httpMetricsPort") or old.value("config.server.http_listen_port", 3200)
    scheme = "https" if tls.has_certificate(old.below("config.server.http_tls_config")) else "http"
    host = name if move.is_standalone else f"{name}-query-frontend"
    url = " ".join(f"{scheme}://{host}:{port}{api_prefix(old)}".split())
    move.replaced(old.below("nameOverride", "fullnameOverride"), "names that begin with `vivace`")
    move.new.ending = (
        "# SWITCH: Tempo answers for the time before `until` (docs/guides/migrate-from-tempo.md#history).\n"
        "# The address is that of a release called `tempo`: compare it with `kubectl get services`.\n"
        f"# history:\n#   url: {url}\n"
        '#   until: "YYYY-MM-DDThh:mm:00Z"\n'
    )
    step = f"Set history.url ({url}) and history.until, so that old traces are still found."
    if move.is_server:
        # Vivace takes over Tempo's name and port, so with that address it would query itself.
        step = (
            "To find old traces, keep Tempo running under another name or port. Set history.url to that address, "
            "and history.until to the time of the switch."
        )
    # Longer queries are divided, by default at the limits that Tempo has by default.
    for kind, hours in (("search", 168), ("metrics", 3)):
        limit = old.value(f"config.query_frontend.{kind}.max_duration")
        if 0 < seconds(limit) < hours * 3600:
            setting = f"config.VIVACE_QUERY_FRONTEND_HISTORY_{kind.upper()}_RANGE_MAX"
            step += f" Set {setting}: {duration(limit)}, Tempo's limit."
    move.switch.append(step)


def labels(move: Move) -> None:
    why = "Dashboards and alerts keep the labels that Tempo gave: `name` for by(span:name)."
    move.new.set("queryFrontend.config.VIVACE_QUERY_FRONTEND_TEMPO_LABELS", True, why)


def required(move: Move) -> None:
    """What no old value can tell."""
    first = []
    for key, value, step in (
        (
            "image.repository",
            "vivace",
            "Set image.repository to your image (docs/reference/packages.md). With a released chart, remove it.",
        ),
        (
            "kafka.brokers",
            "",
            "Set kafka.brokers. Vivace makes its own topics there, vivace.* (docs/reference/kafka.md).",
        ),
        ("storage.url", "", "Set storage.url to a bucket, or a prefix beside Tempo's (docs/reference/buckets.md)."),
    ):
        if not move.new.get(key) and (key == "image.repository" or not move.is_standalone):
            move.new.set(key, value, f"TO DO: {step}")
            first.append(step)
    if move.secrets:
        keys = " ".join(f"--from-literal={key}=..." for key in move.secrets)
        first.append(
            f"Put {' and '.join(move.secrets.values())} into a Secret:\nkubectl create secret generic {SECRET} {keys}"
        )
    move.before = [*first, *move.before, INSTALL]
