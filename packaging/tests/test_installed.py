"""Installed on a bare Debian, each package does the main job, in the sandbox of its unit."""

import re

from bare import DEB, TRACE, Machine, documented, first_span
from services import eventually


def send(machine: Machine) -> None:
    """Sends a span by OTLP over HTTP. There is no curl."""
    body = first_span()
    head = ["POST /v1/traces HTTP/1.0", "Host: localhost", "Content-Type: application/json", f"Content-Length: {len(body)}"]
    request = "\r\n".join([*head, "", body])
    eventually(lambda: " 200 " in machine(f"exec 3<>/dev/tcp/127.0.0.1/4318; printf %s '{request}' >&3; head -n 1 <&3"))


def find(machine: Machine, port: int = 3200) -> None:
    vivace = f"VIVACE_ENDPOINT=http://127.0.0.1:{port} vivace"
    eventually(lambda: "first-span" in machine(f"{vivace} trace {TRACE}"))
    eventually(lambda: TRACE in machine(f"""{vivace} query '{{ name = "first-span" }}'"""))


def test_the_debian_package_from_installation_to_purge(machine: Machine) -> None:
    machine(f"apt install /packages/{DEB.name}")
    send(machine)
    find(machine)
    assert machine("dpkg --verify vivace") == ""
    assert machine("systemctl is-enabled vivace") == "enabled\n"

    process = machine("systemctl show --property MainPID --value vivace").strip()
    assert machine(f"stat --format %U /proc/{process}") == "vivace\n"
    assert re.search(r"^CapBnd:\s+0+$", machine(f"cat /proc/{process}/status"), re.MULTILINE)
    mounts = dict(line.split()[4:6] for line in machine(f"cat /proc/{process}/mountinfo").splitlines())
    assert (mounts["/"][:2], mounts["/var/lib/vivace"][:2]) == ("ro", "rw")
    machine("systemd-analyze security --threshold=15 vivace")

    machine("cmp /usr/share/vivace/vivace.env /etc/vivace/vivace.env")
    assert machine("stat --format '%a %U' /etc/vivace/vivace.env") == "600 root\n"

    # An upgrade restarts it, and keeps settings and traces. The stop before that writes a block.
    machine("echo VIVACE_HTTP_LISTEN=127.0.0.1:3300 >>/etc/vivace/vivace.env")
    machine(f"dpkg --install /packages/{DEB.name}")
    find(machine, 3300)
    # dpkg asks about an edited conffile whenever a release changes it, which fails an unattended upgrade.
    assert machine("dpkg-query --show --showformat '${Conffiles}' vivace") == ""
    assert machine("find /var/lib/vivace -name '*.parquet'")
    assert not re.search("not permitted|Read-only file system|Failed with result", machine("journalctl --unit vivace"))

    machine("cp /etc/vivace/vivace.env /etc/vivace/vivace.env~")
    assert "/var/lib/vivace" in machine("dpkg --purge vivace")
    assert machine("systemctl is-active vivace || true") == "inactive\n"
    assert machine("find /etc /usr -name '*vivace*'") == ""
    assert machine("find /var/lib/vivace -name '*.parquet'")


def test_the_archive_as_a_service(machine: Machine) -> None:
    machine(documented("reference/packages.md", "As a service"))
    send(machine)
    find(machine)
    assert "Backups are scheduled" in machine(documented("guides/one-server.md", "Schedule backups"))
