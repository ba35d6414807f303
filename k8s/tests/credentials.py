"""Makes certificates and credentials as docs/guides/security.md says: the Secrets that values/tenants-tls.yaml names."""

import subprocess
from pathlib import Path
from secrets import token_hex

from chart import VIVACE

KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
# Name: arguments of `vivace access new`.
CALLERS = {
    "prober": ["--tenants", "vivace-probe", "--verbs", "write,read"],
    "monitor": ["--tenants", "all", "--verbs", "admin"],
    "shop": ["--tenants", "shop", "--verbs", "write,read"],
    "bank": ["--tenants", "bank", "--verbs", "write,read"],
}


def certificate(folder: Path, names: list[str]) -> dict[str, str]:
    """The data of a Secret with a new certificate. All those of a folder have the same authority."""

    def openssl(*arguments: str) -> None:
        subprocess.run(["openssl", *arguments], cwd=folder, capture_output=True, check=True)

    if not (folder / "ca.crt").exists():
        usage = ["-addext", "keyUsage=keyCertSign"]
        openssl("req", "-x509", *KEY, *usage, "-subj", "/CN=traces", "-keyout", "ca.key", "-out", "ca.crt")
    (folder / "names").write_text(f"subjectAltName={','.join(f'DNS:{name}' for name in names)}\n")
    openssl("req", *KEY, "-subj", f"/CN={names[0]}", "-keyout", "tls.key", "-out", "tls.csr")
    authority = ["-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial"]
    openssl("x509", "-req", "-in", "tls.csr", *authority, "-extfile", "names", "-out", "tls.crt")
    return {name: (folder / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")}


def access() -> dict[str, str]:
    """The data of a Secret with `credentials.yaml`, `internal-token`, and `NAME-token` of each caller."""
    data = {"credentials.yaml": "", "internal-token": token_hex(32)}
    for name, arguments in CALLERS.items():
        done = subprocess.run([VIVACE, "access", "new", name, *arguments], capture_output=True, text=True, check=True)
        data["credentials.yaml"] += done.stdout
        data[f"{name}-token"] = done.stderr.splitlines()[0].split()[-1]
    return data


def secrets(folder: Path, namespace: str) -> dict[str, dict[str, str]]:
    """Both Secrets by name, for a release in a namespace."""
    names = ["vivace", "localhost", f"*.{namespace}.svc.cluster.local"]
    return {"vivace-tls": certificate(folder, names), "vivace-access": access()}
