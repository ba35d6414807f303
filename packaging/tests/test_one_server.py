"""The commands of docs/guides/one-server.md lead to a server with TLS and a login, on a bare Debian."""

import re
import subprocess
from pathlib import Path

from bare import DEB, Machine, curl, documented, first_span, output, refused
from services import eventually

PAGE = "guides/one-server.md"
HOST = "traces.example.com"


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
    alice = machine(documented(PAGE, "Manage logins")).split()[0]
    assert "the data folder is limited" in machine(documented(PAGE, "Operate the service"))
    eventually(lambda: ask(f"alice:{alice}") == "200")
    machine(documented(PAGE, "Manage logins", block=1))
    eventually(lambda: ask(f"alice:{alice}") == "401")
    assert machine("stat -c '%a %U:%G' /etc/vivace/credentials.yaml") == "640 root:vivace\n"
    assert "RETENTION=30days" in machine("vivace service run config")
    assert ".parquet" in machine("cd /root; vivace service run blocks --files")
    assert machine("find /var/lib/vivace ! -user vivace") == ""
    assert machine("cd /etc/vivace; stat -c %a setup-ca.key setup-server.key vivace.env").split() == ["600", "640", "600"]

    machine(documented(PAGE, "Schedule backups"))
    machine("systemctl stop vivace; rm -r /var/lib/vivace; systemctl reset-failed; systemctl start vivace")
    eventually(lambda: "first-span" not in machine(f"PASSWORD={password}\n{terminal}"))
    machine(re.sub(r"--point \d+", "--point 1", documented("guides/backup.md", "Restore")))
    eventually(lambda: "first-span" in machine(f"PASSWORD={password}\n{terminal}"))

    # A renewal keeps the CA and the credentials.
    assert "To schedule backups" not in machine("vivace service setup")
    machine(f"VIVACE_TOKEN={password} vivace service run notify --dry-run")
    assert ask(f"admin:{password}") == "200"

    # Until the last step of adding a host, the old and the new CA file work. Repeating the first step is not the last.
    for _ in range(2):
        assert "--yes" in refused(machine, documented(PAGE, "Add a host name", folder=None), code=3)
    machine("cp /etc/vivace/setup-ca.crt /root/new-ca.crt")
    assert [ask(f"admin:{password}", ca=ca) for ca in ("setup-ca.crt", "new-ca.crt")] == ["200", "200"]
    machine(documented(PAGE, "Add a host name", block=1))
    assert curl(machine, "--cacert new-ca.crt https://10.0.0.5:3200/ready") == "200"
    machine("vivace service setup")

    request = ["openssl", "req", "-x509", "-noenc", "-subj", "/CN=own", "-addext", f"subjectAltName=DNS:{HOST},DNS:*.corp.test"]
    output(*request, "-out", tmp_path / "fullchain.pem", "-keyout", tmp_path / "privkey.pem")
    sign = ["openssl", "x509", "-in", tmp_path / "fullchain.pem", "-signkey", tmp_path / "privkey.pem"]
    output(*sign, "-days", "0", "-out", tmp_path / "expired.pem")
    for file in tmp_path.iterdir():
        machine(f"echo '{file.read_text()}' >/root/{file.name}")
    mistakes_change_nothing(machine)
    machine(documented(PAGE, "Use your own certificate", folder="/root"))
    assert "Your own certificate stays" in machine(f"vivace service setup {HOST}")
    assert "--private-ca" in refused(machine, "vivace service setup other.example.com")
    assert ask(f"admin:{password}", ca="fullchain.pem") == "200"
    assert "no wildcard such as *.corp.test" in refused(machine, "vivace service setup --private-ca")
    machine(f"vivace service setup {HOST} --private-ca")
    assert ask(f"admin:{password}", ca="new-ca.crt") == "200"

    assert "any site below example.com" in refused(machine, f"vivace service setup {HOST} example.com", code=3)
    assert "any site below example.com" in refused(machine, "vivace service check")
    assert "Warning" not in machine(f"vivace service setup {HOST} --constrain-ca 2>&1")

    machine(f"""printf '%s\\n' "GOOGLE_NOTE='two" "lines'" >>/etc/vivace/vivace.env; vivace access revoke senders""")
    assert "lines'" not in machine("vivace service set GOOGLE_NOTE=; cat /etc/vivace/vivace.env")

    assert "/nothing.yaml" in refused(machine, "vivace service set VIVACE_OVERRIDES_FILE=/nothing.yaml")
    assert "The service runs" in machine("vivace service set VIVACE_OVERRIDES_FILE=")
    machine("dpkg --purge vivace")
    assert machine("find /etc -name '*vivace*'") == ""


def mistakes_change_nothing(machine: Machine) -> None:
    before = machine("sha256sum /etc/vivace/*")
    for arguments, complaint in [
        ("set VIVACE_DISK_LIMIT=50", "such as 50GB"),
        ("set DISK_LIMIT=50GB", "did you mean VIVACE_DISK_LIMIT"),
        ("set VIVACE_DISK_LIMT=", "did you mean VIVACE_DISK_LIMIT"),
        (f"setup https://{HOST}", "without scheme"),
        ("setup other.example.com --certificate fullchain.pem --key privkey.pem", "not a certificate for other"),
        (f"setup {HOST} --certificate fullchain.pem --key /etc/vivace/setup-ca.key", "cannot be used"),
        (f"setup {HOST} --certificate expired.pem --key privkey.pem", "it expired on"),
    ]:
        assert complaint in refused(machine, f"vivace service {arguments}", code=2 if "://" in arguments else 1)
    assert machine("sha256sum /etc/vivace/*") == before


def test_an_unconstrained_ca_is_reported_and_replaced_without_locking_senders_out(machine: Machine, tmp_path: Path) -> None:
    machine(f"apt install /packages/{DEB.name}")
    request = ["openssl", "req", "-x509", "-noenc", "-subj", "/CN=Vivace CA 1", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    output(*request, "-out", tmp_path / "setup-ca.crt", "-keyout", tmp_path / "setup-ca.key")
    for file in tmp_path.iterdir():
        machine(f"echo '{file.read_text()}' >/etc/vivace/{file.name}")
    machine("cp /etc/vivace/setup-ca.crt /root/old-ca.crt")

    assert "--constrain-ca" in machine(f"vivace service setup {HOST} 2>&1")
    assert "--constrain-ca" in machine(f"dpkg --install /packages/{DEB.name} 2>&1")
    machine(documented("reference/older-releases.md", "Replace a CA of 0.4"))
    machine("vivace service check; cp /etc/vivace/setup-ca.crt /root/new-ca.crt")
    for ca in ("old-ca.crt", "new-ca.crt"):
        assert curl(machine, f"--cacert {ca} https://{HOST}:3200/ready") == "200"

    new_ca = tmp_path / "new-ca.crt"
    new_ca.write_text(machine("cat /etc/vivace/setup-ca.crt"))
    for name, is_accepted in [(f"DNS:{HOST}", True), ("DNS:bank.example.com", False), (f"DNS:a.{HOST}", False), ("IP:10.0.0.1", False)]:
        signed = ["-CA", new_ca, "-CAkey", tmp_path / "setup-ca.key", "-addext", f"subjectAltName={name}"]
        output(*request, "-subj", "/CN=a server", *signed, "-out", tmp_path / "server.crt", "-keyout", tmp_path / "server.key")
        verified = subprocess.run(("openssl", "verify", "-CAfile", new_ca, tmp_path / "server.crt"), capture_output=True, text=True)
        assert (verified.returncode == 0, "subtree violation" in verified.stderr) == (is_accepted, not is_accepted), name
