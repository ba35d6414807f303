"""Writes the result for one server or container: a settings file and an overrides file.

All steps write the chart's values. This turns them into the variables that the chart would give a pod.
"""

import json
import os
import re
from pathlib import Path
from typing import Any

import yaml

from migration.files import Unreadable, find
from migration.move import Move
from migration.new import AliasDumper, Dumper, New

SETTINGS_FILE = "vivace.env"
OVERRIDES_FILE = "overrides.yaml"
# The largest file that Vivace reads.
OVERRIDES_BYTES_MAX = 4 << 20
VARIABLES = {
    "access.tenantHeaderTrusted": "VIVACE_ACCESS_TENANT_HEADER_TRUSTED",
    "history.until": "VIVACE_QUERY_FRONTEND_HISTORY_UNTIL",
    "history.url": "VIVACE_QUERY_FRONTEND_HISTORY_URL",
    "kafka.securityProtocol": "VIVACE_KAFKA_SECURITY_PROTOCOL",
    "log.format": "VIVACE_LOG_FORMAT",
    "log.level": "VIVACE_LOG_LEVEL",
    "multitenancyEnabled": "VIVACE_MULTITENANCY_ENABLED",
    "queries.metricsRangeMax": "VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX",
    "queries.multiTenant": "VIVACE_QUERY_FRONTEND_MULTI_TENANT_QUERIES_ENABLED",
    "queries.searchRangeMax": "VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX",
    "queries.timeout": "VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT",
    "queryFrontend.mcp_server.enabled": "VIVACE_QUERY_FRONTEND_MCP_ENABLED",
    "remoteWrite.externalLabels": "VIVACE_METRICS_GENERATOR_EXTERNAL_LABELS",
    "remoteWrite.headers": "VIVACE_METRICS_GENERATOR_REMOTE_WRITE_HEADERS",
    "remoteWrite.url": "VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL",
    "retention": "VIVACE_COMPACTOR_RETENTION",
    "storage.accountName": "AZURE_STORAGE_ACCOUNT_NAME",
    "storage.endpoint": "AWS_ENDPOINT",
    "storage.region": "AWS_REGION",
    "storage.sse.kmsKeyId": "AWS_SSE_KMS_KEY_ID",
    "storage.sse.type": "AWS_SERVER_SIDE_ENCRYPTION",
    "storage.tls.insecureSkipVerify": "AWS_ALLOW_INVALID_CERTIFICATES",
    "storage.url": "VIVACE_STORAGE_URL",
    "storage.virtualHostedStyle": "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
    "traces.jaeger.udpTenant": "VIVACE_DISTRIBUTOR_JAEGER_UDP_TENANT",
    "traces.kafka.brokers": "VIVACE_DISTRIBUTOR_TOPICS_BROKERS",
}
# What the report says in place of a value of the chart. "retention" is also a plain word.
WORDING = {key: name for key, name in VARIABLES.items() if key != "retention"} | {
    "`access`": "VIVACE_ACCESS_MODES",
    "`tls`": "VIVACE_TLS_*",
    "kafka.sasl": "VIVACE_KAFKA_SASL_*",
    "kafka.tls": "VIVACE_KAFKA_SSL_*",
    "memcached.enabled": "VIVACE_CACHE_MEMCACHED_SERVERS",
    "overrides.defaults": f"`defaults` in {OVERRIDES_FILE}",
    "per_tenant_overrides": f"`tenants` in {OVERRIDES_FILE}",
    "remoteWrite.existingSecret": "VIVACE_METRICS_GENERATOR_REMOTE_WRITE_*",
    "traces.kafka": "VIVACE_DISTRIBUTOR_TOPICS",
}
CHART_VALUE = re.compile(rf"(?<![\w./])({'|'.join(map(re.escape, WORDING))})(\.[\w*-]+)*")


def reworded(text: str) -> str:
    """A text of the report with the names of variables for the values of the chart."""
    text = re.sub(r"(^|(?<=`))retention(?=:|$)", VARIABLES["retention"], text)
    return CHART_VALUE.sub(lambda key: WORDING[key[1]], re.sub(r"\b(\w+\.)?config\.(?=[A-Z])", "", text))


def variables(new: New) -> dict[str, str]:
    found = {name: new.get(key) for key, name in VARIABLES.items()}
    found["AWS_SERVER_SIDE_ENCRYPTION"] = {"SSE-S3": "AES256", "SSE-KMS": "aws:kms"}.get(new.get("storage.sse.type"))
    if str(new.get("storage.endpoint")).startswith("http://"):
        found["AWS_ALLOW_HTTP"] = True
    if kafka := new.get("traces.kafka"):
        options = kafka | kafka.get("traces", {})
        encoding = f"={options['encoding']}" if options.get("encoding") else ""
        topics = options.get("topics") or [options.get("topic", "otlp_spans")]
        found["VIVACE_DISTRIBUTOR_TOPICS"] = [topic + encoding for topic in topics]

    for owner in ("", "distributor", "queryFrontend", "metricsGenerator", "standalone"):
        found |= find(new.values, [owner, "config"] if owner else ["config"]) or {}
    return {name: as_text(value) for name, value in found.items() if value is not None}


def as_text(value: Any) -> str:
    if isinstance(value, dict):
        return ",".join(f"{name}={as_text(inner)}" for name, inner in sorted(value.items()))
    if isinstance(value, list):
        return ",".join(map(as_text, value))
    return value if isinstance(value, str) else json.dumps(value)


def quoted(text: str) -> str:
    """The spelling that a shell, systemd and Compose all read."""
    if re.fullmatch(r"[\w@%+=:,./*\[\]-]*", text):
        return text
    if "'" not in text and not text.endswith("\\"):
        return f"'{text}'"
    return '"' + re.sub(r'[\\"$`]', r"\\\g<0>", text) + '"'


def overrides_text(new: New) -> str:
    """Each tenant has an entry of its own. Only if Vivace would refuse that much text do equal ones become aliases."""
    defaults, tenants = new.get("overrides.defaults") or {}, new.get("per_tenant_overrides") or {}
    if len(json.dumps(tenants, indent=2)) < OVERRIDES_BYTES_MAX:
        return yaml.dump({"defaults": defaults, "tenants": tenants}, Dumper=Dumper, sort_keys=False)

    entries: dict[str, Any] = {}
    shared = {tenant: entries.setdefault(json.dumps(limits), limits) for tenant, limits in tenants.items()}
    return yaml.dump({"defaults": defaults, "tenants": shared}, Dumper=AliasDumper, sort_keys=False)


def write(move: Move, folder: Path) -> None:
    """Writes both files or neither, and replaces none."""
    settings = variables(move.new) | {"VIVACE_OVERRIDES_FILE": str(folder.resolve() / OVERRIDES_FILE)}
    lines = "".join(f"{name}={quoted(value)}\n" for name, value in sorted(settings.items()))
    if any(quoted(value) != value for value in settings.values()):
        move.notes.append(f"{SETTINGS_FILE} has values in quotes. Remove the quotes for `docker run --env-file`.")

    overrides = overrides_text(move.new)
    is_private = "remote_write_headers" in overrides
    if is_private:
        move.before.append(f"Let Vivace's user (10001 in the image) read {OVERRIDES_FILE}. Its headers may be secret.")

    files = [(SETTINGS_FILE, lines, 0o600), (OVERRIDES_FILE, overrides, 0o600 if is_private else 0o644)]
    written = []
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text, mode in files:
            descriptor = os.open(folder / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
            written.append(folder / name)
            with open(descriptor, "w", encoding="utf-8", errors="surrogateescape", newline="\n") as file:
                file.write(f"# For Vivace, made by migrate.py from Tempo's configuration.\n{text}")
            # Vivace runs as another user, whatever the umask is.
            (folder / name).chmod(mode)
    except OSError as problem:
        for path in written:
            path.unlink()
        advice = "Nothing was written. Name another folder with --output."
        raise Unreadable(f"{problem.filename or folder} cannot be written: {problem.strerror}. {advice}") from problem

    start = f"(set -a; . {quoted(str(folder.resolve() / SETTINGS_FILE))}; exec vivace)"
    move.before.append(f"Start Vivace. docs/guides/migrate-from-tempo.md has a compose file. In a shell:\n{start}")
