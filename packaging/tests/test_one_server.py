"""The commands of docs/guides/one-server.md lead to a server with TLS and a login, on a bare Debian."""

import re
from pathlib import Path

from bare import Machine, documented, first_span, output
from services import eventually

PAGE = "guides/one-server.md"
HOST = "traces.example.com"


def curl(machine: Machine, arguments: str, variables: str = "") -> str:
    """The HTTP status that this machine's curl gets in the container's network, with the files in its /root."""
    process = output("podman", "inspect", "--format={{.State.Pid}}", machine.id).strip()
    # A port that listens only on 127.0.0.1 does not answer there.
    command = f"curl -sS --noproxy '*' --connect-to ::127.0.0.2: -o /dev/null -w '%{{http_code}}' {arguments}"
    return output("nsenter", f"--target={process}", "--net", "bash", "-ec", f"cd /proc/{process}/root/root\n{variables}\n{command}")


def refused(machine: Machine, command: str) -> str:
    return machine(f"cd /root; if {command} 2>&1; then exit 1; fi")


def test_from_the_package_to_a_server_for_a_team(machine: Machine, tmp_path: Path) -> None:
    machine(f"echo 127.0.0.2 {HOST} >>/etc/hosts")
    printed = machine(documented(PAGE, "One server for a team"))
    print(printed)
    password, token = (re.search(rf"{label}: +(\S+)", printed)[1] for label in ("Password of admin", "Token for senders"))
    machine("cp /etc/vivace/setup-ca.crt /root")

    sdk = f"TOKEN={token}\n" + documented(PAGE, "Connect senders and terminals", folder=None)
    send = f"--cacert $OTEL_EXPORTER_OTLP_CERTIFICATE --json '{first_span()}' $OTEL_EXPORTER_OTLP_ENDPOINT/v1/traces"
    assert curl(machine, send, sdk) == "401"
    assert curl(machine, send + ' -H "${OTEL_EXPORTER_OTLP_HEADERS/=Bearer%20/: Bearer }"', sdk) == "200"
    terminal = documented(PAGE, "Connect senders and terminals", block=1, folder="/root")
    assert "first-span" in machine(f"PASSWORD={password}\n{terminal}")

    def ask(login: str, path: str = "search", ca: str = "setup-ca.crt") -> str:
        return curl(machine, f"--cacert {ca} --user {login} https://{HOST}:3200/api/{path}")

    assert [ask("admin:wrong"), ask(f"senders:{token}"), ask(f"admin:{password}", "status/overview")] == ["401", "403", "200"]
    alice = re.search(r"only now: (\S+)", machine("exec 2>&1\n" + documented(PAGE, "Add a login")))[1]
    assert "the data folder is limited" in machine(documented(PAGE, "Operate the service"))
    eventually(lambda: ask(f"alice:{alice}") == "200")
    assert "RETENTION=30days" in machine("vivace service run config")
    assert ".parquet" in machine("cd /root; vivace service run blocks --files")
    assert machine("find /var/lib/vivace ! -user vivace") == ""
    assert machine("cd /etc/vivace; stat -c %a setup-ca.key setup-server.key vivace.env").split() == ["600", "640", "600"]

    machine(documented("guides/backup.md", "Back up"))
    machine("systemctl stop vivace; rm -r /var/lib/vivace; systemctl reset-failed; systemctl start vivace")
    eventually(lambda: "first-span" not in machine(f"PASSWORD={password}\n{terminal}"))
    machine(documented("guides/backup.md", "Restore"))
    eventually(lambda: "first-span" in machine(f"PASSWORD={password}\n{terminal}"))

    # A renewal keeps the CA and the credentials.
    machine(f"vivace service setup {HOST} 10.0.0.1")
    assert ask(f"admin:{password}") == "200"

    request = ["openssl", "req", "-x509", "-noenc", "-subj", "/CN=own", "-addext", f"subjectAltName=DNS:{HOST}"]
    output(*request, "-out", tmp_path / "fullchain.pem", "-keyout", tmp_path / "privkey.pem")
    for file in tmp_path.iterdir():
        machine(f"echo '{file.read_text()}' >/root/{file.name}")
    mistakes_change_nothing(machine)
    machine(documented(PAGE, "Use your own certificate", folder="/root"))
    assert ask(f"admin:{password}", ca="fullchain.pem") == "200"

    assert "/nothing.yaml" in refused(machine, "vivace service set VIVACE_OVERRIDES_FILE=/nothing.yaml")
    assert "The service runs" in machine("vivace service set VIVACE_OVERRIDES_FILE=")
    machine("dpkg --purge vivace")
    assert machine("find /etc -name '*vivace*'") == ""


def mistakes_change_nothing(machine: Machine) -> None:
    before = machine("sha256sum /etc/vivace/*")
    for arguments, complaint in [
        ("set VIVACE_DISK_LIMIT=50", "such as 50GB"),
        ("set DISK_LIMIT=50GB", "did you mean VIVACE_DISK_LIMIT"),
        (f"setup https://{HOST}", "without scheme"),
        ("setup other.example.com --certificate fullchain.pem --key privkey.pem", "not a certificate for other"),
        (f"setup {HOST} --certificate fullchain.pem --key /etc/vivace/setup-ca.key", "cannot be used"),
    ]:
        assert complaint in refused(machine, f"vivace service {arguments}")
    assert machine("sha256sum /etc/vivace/*") == before
