"""TLS of the ports, of Kafka and of caches.

Guarantee: what Tempo encrypted is not sent in plain text. Certificates are not copied: the new values name Secrets,
without which no pod starts. A server's settings name Tempo's files.
"""

import json
import re

from migration.move import Move, is_off
from migration.old import Leaf

SERVER_SECRET = "vivace-server-tls"
CLIENT_SECRET = "vivace-client-tls"
KAFKA_SECRET = "vivace-kafka-tls"
OWN_KAFKA = "config.ingest.kafka"
EXTERNAL_KAFKA = "config.distributor.receivers.kafka"
CERTIFICATE = r"(tls_)?(cert|key)(_file|_path|_pem)?"
CA = r"(tls_)?ca(_file|_path|_pem)?"
CLIENT_CA = r"client_ca(_file)?"


def named(leaves: list[Leaf], pattern: str) -> list[Leaf]:
    return [leaf for leaf in leaves if re.fullmatch(pattern, str(leaf.key[-1]))]


def has_certificate(leaves: list[Leaf]) -> bool:
    return bool(named(leaves, CERTIFICATE))


def ports(move: Move, receivers: list[str]) -> bool:
    """Vivace has one certificate for all ports, so all speak TLS if one of Tempo's did. Returns whether they do."""
    sections = ["config.server.http_tls_config", "config.server.grpc_tls_config", *(f"{key}.tls" for key in receivers)]
    leaves = move.old.below(*sections)
    of_gateway = [leaf for leaf in move.old.below("gateway.nginxConfig.ssl") if not is_off(leaf.value)]
    if not (has_certificate(leaves) or of_gateway):
        return False

    requirements = [leaf for leaf in named(leaves, "client_auth_type") if str(leaf.value).startswith("Require")]
    if move.is_server:
        server_ports(move, leaves, requirements)
        return True

    move.new.set("tls.existingSecret", SERVER_SECRET, "TO DO: create this Secret. Tempo had ports with TLS.")
    move.replaced(named(leaves, CERTIFICATE) + of_gateway, "tls.existingSecret")
    move.before.append(
        f"Create the Secret {SERVER_SECRET} with tls.crt, tls.key and ca.crt, or replace it by tls.issuerRef. "
        "All ports speak TLS, also those that did not in Tempo. The chart's README has the certificate's names."
    )
    monitor = move.old.below("metaMonitoring.serviceMonitor.scheme", "metaMonitoring.serviceMonitor.tlsConfig")
    move.unused(monitor, "monitors follow `tls`")

    if mutual := named(leaves, CLIENT_CA) + requirements:
        move.new.set("tls.clientCertificate", "required")
        move.new.set("tls.existingClientSecret", CLIENT_SECRET)
        move.replaced(mutual, "tls.clientCertificate")
        move.before.append(
            f"Add the CA of your clients to that ca.crt, and create the Secret {CLIENT_SECRET} with a client's tls.crt "
            "and tls.key, for prober and monitors. Grafana needs a certificate, too."
        )
    return True


def server_ports(move: Move, leaves: list[Leaf], requirements: list[Leaf]) -> None:
    key_pair(move, named(leaves, CERTIFICATE), "VIVACE_TLS_{}_FILE")
    step = "Let Vivace read the files in VIVACE_TLS_*. All ports speak TLS, also those that did not in Tempo."
    if requirements or named(leaves, CLIENT_CA):
        file(move, named(leaves, CLIENT_CA), "VIVACE_TLS_CA_FILE")
        move.new.set("config.VIVACE_TLS_CLIENT_CERTIFICATE", "required")
        move.replaced(requirements, "VIVACE_TLS_CLIENT_CERTIFICATE")
        step += " All require a client certificate, so Grafana needs one, too."
    move.before.append(step)


def key_pair(move: Move, leaves: list[Leaf], pattern: str) -> None:
    file(move, named(leaves, ".*cert.*"), pattern.format("CERTIFICATE"))
    file(move, named(leaves, ".*key.*"), pattern.format("KEY"))


def file(move: Move, leaves: list[Leaf], variable: str) -> None:
    """If Tempo had no such file, the setting names one that is missing, so that nothing starts in plain text."""
    for leaf in named(leaves, ".*_(file|path)"):
        move.put(leaf, ("config", variable))
    move.manual([leaf for leaf in leaves if not leaf.fate], f"save it as a file, and name that in {variable}")
    if not move.new.get(("config", variable)):
        move.new.set(("config", variable), "TO-DO.pem")
        move.before.append(f"Set {variable}. Vivace does not start without this file.")


def kafka(move: Move) -> None:
    """Vivace has one protocol for its own brokers and those of external topics."""
    leaves = named(move.old.below(OWN_KAFKA), r"tls_.*")
    has_tls = not move.is_standalone and not is_off(move.old.value(f"{OWN_KAFKA}.tls_enabled"))
    if not has_tls:
        move.unused(leaves, "they were switched off")
        leaves = []

    for section in (f"{EXTERNAL_KAFKA}.tls", f"{EXTERNAL_KAFKA}.auth.tls"):
        # An empty section turns TLS on, too. A CA does so in spite of `insecure`.
        own = [leaf for leaf in move.old.all_below(section) if leaf.value is not None]
        if own and (move.old.value(f"{section}.insecure") is not True or named(own, CA)):
            has_tls = True
            leaves += move.old.below(section)
            move.notes.append("kafka.securityProtocol holds for the brokers of traces.kafka and for Vivace's own.")

    has_sasl = bool(move.new.get("kafka.sasl"))
    if has_tls:
        move.new.set("kafka.securityProtocol", "sasl_ssl" if has_sasl else "ssl")
        move.replaced(named(leaves, "tls_enabled|insecure"), "kafka.securityProtocol")
        kafka_files(move, named(leaves, CA), named(leaves, CERTIFICATE))
    elif has_sasl:
        move.new.set("kafka.securityProtocol", "sasl_plaintext")


def kafka_files(move: Move, ca: list[Leaf], certificate: list[Leaf]) -> None:
    """All stages need the files, which only some pods of Tempo may have mounted."""
    if move.is_server and ca:
        file(move, ca, "VIVACE_KAFKA_SSL_CA_LOCATION")
    if move.is_server and certificate:
        key_pair(move, certificate, "VIVACE_KAFKA_SSL_{}_LOCATION")
    if move.is_server or not (ca or certificate):
        return
    keys = {"caKey": "ca.crt" if ca else ""}
    if certificate:
        keys |= {"certificateKey": "tls.crt", "privateKeyKey": "tls.key"}

    move.new.set("kafka.tls", {"existingSecret": KAFKA_SECRET, **keys})
    move.replaced(ca + certificate, "kafka.tls")
    files = " ".join(f"--from-file={key}=..." for key in keys.values() if key)
    move.before.append(f"Put Kafka's certificates into a Secret:\nkubectl create secret generic {KAFKA_SECRET} {files}")


def caches(move: Move) -> None:
    """Vivace has no TLS for memcached, so it goes without a shared cache."""
    leaves = move.old.below("config.cache.caches", "config.storage.trace.memcached", "config.storage.trace.redis")
    settings = json.dumps([{leaf.key[-1]: leaf.value} for leaf in leaves])
    if re.search(r'"tls_enabled": (?!"?false|null)', settings):
        advice = "Tempo's cache had TLS, which Vivace lacks for memcached: use a disk (docs/reference/sizing.md#caches)"
        move.manual(leaves + move.old.below("memcached"), advice)
