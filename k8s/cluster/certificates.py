"""Certificates for servers and clients in the cluster, made by openssl."""

import secrets
from pathlib import Path

from cluster.tools import run

NEW = ("openssl", "req", "-x509", "-days", "2", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")


class Authority:
    """A certificate authority. `file` has its certificate."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder / f"authority-{secrets.token_hex(4)}"
        self.folder.mkdir()
        self.file, self.key = self.folder / "ca.crt", self.folder / "ca.key"
        usage = ("-addext", "keyUsage=critical,keyCertSign")
        run(*NEW, "-subj", f"/CN={self.folder.name}", *usage, "-keyout", self.key, "-out", self.file)

    def issue(self, *names: str) -> dict[str, str]:
        """The keys of a Secret as cert-manager writes it, for servers and clients with these names."""
        certificate, key = self.folder / "tls.crt", self.folder / "tls.key"
        extensions = [f"subjectAltName={','.join(f'DNS:{name}' for name in names)}", "basicConstraints=CA:FALSE"]
        extensions.append("extendedKeyUsage=serverAuth,clientAuth")
        options = [word for extension in extensions for word in ("-addext", extension)]
        signer = ("-CA", self.file, "-CAkey", self.key)
        run(*NEW, "-subj", f"/CN={names[0][:64]}", *options, *signer, "-keyout", key, "-out", certificate)
        return {file.name: file.read_text() for file in (certificate, key, self.file)}
