"""The binary trusts the CAs of the system, wherever that keeps them, and no others."""

import socket
import ssl
import subprocess
import uuid
from pathlib import Path

import pytest

from bare import output
from services import PATIENCE, RUN

PLACES = {
    "Debian": "/etc/ssl/certs/ca-certificates.crt",
    "Red Hat": "/etc/pki/tls/certs/ca-bundle.crt",
    "SUSE": "/etc/ssl/ca-bundle.pem",
}
# Settings and arguments by which the binary connects to an address. Each client looks for CAs by itself.
CLIENTS = {
    "HTTP": "vivace tags --endpoint=https://{address}",
    "Kafka": "VIVACE_KAFKA_BROKERS={address} VIVACE_KAFKA_SECURITY_PROTOCOL=ssl vivace topics ensure",
}


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """It is its own authority. Its key is beside it."""
    file = tmp_path_factory.mktemp("tls") / "certificate.pem"
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", file.with_suffix(".key"))
    output("openssl", "req", "-x509", *key, "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-out", file)
    return file


def is_trusted(image: str, unpacked: Path, certificate: Path, client: str, place: str, *options: str) -> bool:
    """Whether a client finishes the handshake with a server that has this certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    name = f"vivace-test-{uuid.uuid4()}"
    options += (f"--name={name}", f"--volume={unpacked}/bin:/usr/local/bin:ro", f"--volume={certificate}:{place}:ro")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE)
        command = CLIENTS[client].format(address=f"127.0.0.1:{server.getsockname()[1]}").split()
        with subprocess.Popen([*RUN, *options, image, "env", *command]):
            try:
                with server.accept()[0] as connection:
                    connection.settimeout(PATIENCE)
                    context.wrap_socket(connection, server_side=True).close()
                return True
            except ssl.SSLError as error:
                assert "UNKNOWN_CA" in str(error)
                return False
            finally:
                subprocess.run(("podman", "rm", "--force", "--ignore", "--time=0", name), capture_output=True)


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("system", PLACES)
def test_those_of_the_system(image: str, unpacked: Path, certificate: Path, client: str, system: str) -> None:
    assert is_trusted(image, unpacked, certificate, client, PLACES[system])


@pytest.mark.parametrize("client", CLIENTS)
def test_another_only_if_it_is_named(image: str, unpacked: Path, certificate: Path, client: str) -> None:
    assert not is_trusted(image, unpacked, certificate, client, "/etc/own.pem")
    assert is_trusted(image, unpacked, certificate, client, "/etc/own.pem", "--env=SSL_CERT_FILE=/etc/own.pem")
