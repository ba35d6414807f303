"""The package replaces a running server of the previous release."""

import os
import re

import pytest

from bare import DEB, TRACE, VERSION, Machine, curl, first_span, output
from services import eventually

PREVIOUS_DEB = os.environ.get("PREVIOUS_DEB", "")
PROCESS = "systemctl show --value --property MainPID vivace"


@pytest.mark.skipif(not PREVIOUS_DEB, reason="`make upgrades` builds the previous release")
def test_an_upgrade_from_the_previous_release_keeps_traces_logins_and_settings(machine: Machine) -> None:
    output("podman", "cp", PREVIOUS_DEB, f"{machine.id}:/previous.deb")
    machine("apt-get install --yes /previous.deb")

    printed = machine("vivace service setup localhost && vivace service set VIVACE_DISK_LIMIT=5GB")
    password, token = (re.search(rf"{label}: +(\S+)", printed)[1] for label in ("Password of admin", "Token for senders"))
    client = "VIVACE_ENDPOINT=https://localhost:3200 VIVACE_TLS_CA_FILE=/etc/vivace/setup-ca.crt vivace"
    settings = machine("cat /etc/vivace/vivace.env")
    machine("cp /etc/vivace/setup-ca.crt /root")

    def send(number: int) -> None:
        span = first_span().replace(TRACE, f"{number}{TRACE[1:]}")
        login = f"--cacert setup-ca.crt --oauth2-bearer {token}"
        assert curl(machine, f"{login} --json '{span}' https://localhost:4318/v1/traces") == "200"

    def stored() -> int:
        return machine(f"VIVACE_TOKEN={password} {client} export '{{ }}'").count("first-span")

    send(1)
    before = machine(PROCESS)
    machine(f"apt-get install --yes /packages/{DEB.name}")

    eventually(lambda: machine(PROCESS) != before)
    eventually(lambda: VERSION in machine(f"/proc/$({PROCESS})/exe --version"))
    eventually(lambda: stored() == 1)
    send(2)
    eventually(lambda: stored() == 2)
    assert machine("cat /etc/vivace/vivace.env") == settings
    machine("vivace service run audit")
