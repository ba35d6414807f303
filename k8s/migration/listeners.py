"""The addresses of one server.

Guarantee: a port that Tempo bound to one address is not opened on all of a host's, unless the report says so first.
"""

from ipaddress import ip_address

from migration.move import Move
from migration.old import Leaf, key_of

RECEIVERS = "config.distributor.receivers"
# For each receiver, its word in the name of the setting, and its usual port.
PORTS = {
    "otlp.protocols.grpc": ("GRPC", 4317),
    "otlp.protocols.http": ("HTTP", 4318),
    "zipkin": ("ZIPKIN", 9411),
    "jaeger.protocols.grpc": ("JAEGER_GRPC", 14250),
    "jaeger.protocols.thrift_http": ("JAEGER_HTTP", 14268),
    "jaeger.protocols.thrift_compact": ("JAEGER_COMPACT", 6831),
    "jaeger.protocols.thrift_binary": ("JAEGER_BINARY", 6832),
}


def ip_of(host: str) -> str | None:
    """The host as a setting takes it. A name has no address here: it may resolve only where Tempo runs."""
    try:
        address = ip_address({"": "0.0.0.0", "localhost": "127.0.0.1"}.get(host, host.strip("[]")))
    except ValueError:
        return None
    return f"[{address}]" if address.version == 6 else str(address)


def is_loopback(host: str) -> bool:
    return (ip_of(host) or "").startswith(("127.", "[::1]"))


def convert(move: Move, enabled: list[str]) -> None:
    for protocol, usual in (("http", 3200), ("grpc", 9095)):
        keys = [f"config.server.{protocol}_listen_{part}" for part in ("address", "port")]
        address = f"{move.old.value(keys[0], '')}:{move.old.value(keys[1], usual)}"
        listen(move, f"VIVACE_{protocol.upper()}_LISTEN", address, usual, move.old.below(*keys))
    if move.old.value("config.server.http_listen_port") is None:
        move.first.append("Check VIVACE_HTTP_LISTEN. It has port 3200, but Tempo's default was 80 before 2.8.")
    if is_loopback(str(move.old.value("config.server.http_listen_address", ""))):
        move.before.append("If a proxy passes its own host name on to Vivace, list it in VIVACE_ALLOWED_HOSTS.")

    if not any(len(leaf.key) > len(key_of(RECEIVERS)) for leaf in move.old.all_below(RECEIVERS)):
        move.first.append(
            "Set VIVACE_DISTRIBUTOR_*_LISTEN for the protocols that your senders use. Tempo's file names no receiver, "
            "so Vivace takes only OTLP, on 127.0.0.1."
        )
    for name in enabled:
        word, usual = PORTS[name]
        if endpoint := move.old.at(f"{RECEIVERS}.{name}.endpoint"):
            listen(move, f"VIVACE_DISTRIBUTOR_{word}_LISTEN", str(endpoint.value), usual, [endpoint])

    # Without an endpoint, Tempo listens on all addresses before 2.7, and on localhost since.
    unbound = [name for name in enabled if not move.new.get(setting(name))]
    close_others(move, enabled, unbound)
    report_defaults(move, unbound)


def report_defaults(move: Move, unbound: list[str]) -> None:
    """Says where the receivers without an IP address listen. Zipkin and Jaeger take that of OTLP over HTTP."""
    inherited = (move.new.get(setting("otlp.protocols.http")) or "").rpartition(":")[0]
    followers = [name for name in unbound if inherited and not name.startswith("otlp")]
    if followers:
        # Only Tempo's version would tell whether these ports were private.
        move.is_protection_in_doubt |= not is_loopback(inherited)
        move.first.append(
            f"Set {', '.join(setting(name)[1] for name in followers)} to an address or to `off`. Otherwise Vivace "
            f"may open these ports on {inherited}. Tempo's file has no IP address for them, and its default is "
            "localhost since 2.7."
        )
    if others := [setting(name)[1] for name in unbound if name not in followers]:
        move.first.append(
            f"Check {', '.join(others)}. Tempo's file has no IP address for these ports. In a container, Vivace opens "
            "them on all addresses. On a server, it uses 127.0.0.1, which senders on other machines cannot reach."
        )


def setting(receiver: str) -> tuple[str, str]:
    return ("config", f"VIVACE_DISTRIBUTOR_{PORTS[receiver][0]}_LISTEN")


def listen(move: Move, variable: str, address: str, usual: int, leaves: list[Leaf]) -> None:
    host, _, port = address.rpartition(":")
    if not (port.isdecimal() and int(port) < 2**16):
        move.lost(leaves, f"this is no address with a port: set {variable}")
    elif ip := ip_of(host):
        move.new.set(("config", variable), f"{ip}:{port}")
        move.replaced(leaves, variable)
    elif int(port) == usual:
        move.manual(leaves, f"{variable} takes no host name, and keeps its default. That suits a container")
    else:
        move.new.set(("config", variable), f"0.0.0.0:{port}")
        move.lost(leaves, f"{variable} takes no host name, so it has all addresses. Outside a container, write one")


def close_others(move: Move, enabled: list[str], unbound: list[str]) -> None:
    """Vivace opens all receivers by default. Those of OTLP cannot be closed, so they stay on loopback."""
    settings = move.new.get("config") or {}
    taken = {address.rpartition(":")[2] for name, address in settings.items() if name.endswith("_LISTEN")}
    is_followed = any(not name.startswith("otlp") for name in unbound)
    for name, (word, usual) in PORTS.items():
        if name in enabled or (word == "HTTP" and is_followed and str(usual) not in taken):
            continue
        loopback = f"127.0.0.1:{0 if str(usual) in taken else usual}"
        move.new.set(setting(name), loopback if name.startswith("otlp") else "off")

    move.new.set("config.VIVACE_DISTRIBUTOR_JAEGER_SAMPLING_LISTEN", "off")
    if "3210" in taken:
        move.new.set("config.VIVACE_ADMIN_LISTEN", "127.0.0.1:0")
