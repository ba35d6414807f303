"""The container image that scripts/image.sh made has what it should, nothing else, and works."""

import json
import re
import subprocess

import pytest

from chart import ROOT
from services import IMAGE, RUN, Services, eventually, fetch

VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
FILES = ROOT / "target/image/root"


@pytest.fixture(scope="module")
def config():
    inspect = ("podman", "image", "inspect", IMAGE)
    return json.loads(subprocess.run(inspect, check=True, capture_output=True).stdout)[0]["Config"]


def test_settings_of_the_image(config):
    assert config["User"] == "10001:10001"
    assert config["Entrypoint"] == ["/usr/bin/vivace"]
    assert config["Labels"]["org.opencontainers.image.version"] == VERSION
    assert {"VIVACE_LISTEN_IP=0.0.0.0", "VIVACE_ALLOWED_HOSTS=localhost"} <= set(config["Env"])
    assert {"9411/tcp", "14250/tcp", "14268/tcp", "6831/udp", "6832/udp", "5778/tcp"} <= set(config["ExposedPorts"])


def test_the_image_has_a_volume_and_a_health_check(config) -> None:
    assert list(config["Volumes"]) == ["/data"]
    check = subprocess.check_output(("podman", "image", "inspect", "--format={{json .HealthCheck.Test}}", IMAGE))
    assert json.loads(check) == ["CMD", "/usr/bin/vivace", "health"]


def test_versions_agree():
    toolchain = re.search(r'channel = "(.*)"', (ROOT / "rust-toolchain.toml").read_text())[1]
    assert f"/rust:{toolchain}-" in (ROOT / "Containerfile").read_text()
    assert IMAGE == f"vivace:{VERSION}"


def test_nothing_else_can_be_executed():
    programs = (file for file in FILES.rglob("*") if file.is_file() and file.stat().st_mode & 0o111)
    assert [str(file.relative_to(FILES)) for file in programs if ".so" not in file.name] == ["usr/bin/vivace"]


def test_public_cas_stay_trusted_beside_a_private_one():
    # SSL_CERT_FILE replaces the bundle, and OpenSSL then finds the others only by their hashed names.
    certificates = FILES / "etc/ssl/certs"
    hashed = list(certificates.glob("????????.[0-9]"))
    assert len(hashed) > 100
    assert all(file.read_text().startswith("-----BEGIN CERTIFICATE-----") for file in hashed)


def test_the_list_of_software():
    parts = json.loads((FILES / "usr/share/sbom/vivace.cdx.json").read_text())["components"]
    assert {"libc6", "tokio", "parquet", "rdkafka-sys", "librdkafka", "solid-js"} <= {part["name"] for part in parts}
    # The system's OpenSSL, or that in a released binary.
    assert sum(bool(re.search("/libssl3|generic/openssl@", part["purl"])) for part in parts) == 1


def test_a_span_goes_in_and_comes_out(tmp_path):
    with Services(tmp_path) as services:
        # As docs/reference/packages.md has it without Kafka.
        services.start_image(options=["--volume=/data", f"--cidfile={tmp_path}/id"])
        api, otlp = (f"http://{services.address('vivace', port)}" for port in (3200, 4317))
        assert eventually(lambda: fetch(f"{api}/ready")).strip() == "ready"
        subprocess.run([*RUN[:2], "healthcheck", "run", (tmp_path / "id").read_text()], check=True, timeout=120)
        assert "assets/" in fetch(f"{api}/"), "the binary was built without Node, and has no page"
        # It fails if it does not find each span that it sent.
        probe = ("probe", "--for=2s", f"--endpoint={api}", f"--otlp={otlp}", "--listen=127.0.0.1:0")
        subprocess.run([*RUN, IMAGE, *probe], check=True, timeout=120)
