"""The stores that values files name, as near as they can be had. Each has the values that lead to it instead.

Only MinIO is what users have. docs/design/kubernetes.md says what the others prove.
"""

import base64
import email.utils
import hmac
import json
import re
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass

from cluster import Cluster, services
from cluster.certificates import Authority
from cluster.tools import run
from release import Release, Values, merged

S3_USER = ":".join(services.S3_KEYS.values())
AZURE_ACCOUNT, AZURE_KEY = "vivace", base64.b64encode(b"a key for tests").decode()


@dataclass(frozen=True)
class Store:
    """The values that a release needs, and a function that lists its blocks."""

    values: Values
    blocks: Callable[[], list[str]]


def ensure(cluster: Cluster, name: str, port: int, script: str, files: dict[str, str] | None = None) -> str:
    """Starts a server unless it runs, and gives `host:port` for pods."""
    if not cluster.pods(services.NAMESPACE, f"app={name}"):
        services.launch(cluster, name, [port], script, files)
    services.wait_for(cluster, name)
    return f"{name}.{services.NAMESPACE}.svc.cluster.local:{port}"


def ask_minio(cluster: Cluster, path: str, *options: str) -> str:
    """The answer to a request in the bucket."""
    url = f"http://{cluster.address(services.NAMESPACE, 'minio')}:9000/{services.BUCKET}{path}"
    signed = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", S3_USER, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
    return run("curl", "-fsS", "--noproxy", "*", *signed, *options, url)


def minio(release: Release) -> Store:
    """With the keys that the values name."""
    listing = f"?list-type=2&prefix={release.namespace}%2Fblocks"
    values = {"storage": {"url": f"s3://{services.BUCKET}/{release.namespace}", "endpoint": services.S3}}
    return Store(values, lambda: re.findall("<Key>(.*?)</Key>", ask_minio(release.cluster, listing)))


def amazon(release: Release, authority: Authority) -> Store:
    """MinIO with its own KMS, by temporary keys for the token of the service account, which EKS would add to pods."""
    files = authority.issue(f"sts.{services.NAMESPACE}.svc.cluster.local")
    sts = ensure(release.cluster, "sts", 8443, f'exec python3 "$TESTS/stand_ins/sts.py" {services.S3} {S3_USER}', files)
    release.set_secret("public-cas", {"ca.crt": authority.file.read_text()})
    token = {"serviceAccountToken": {"audience": "sts.amazonaws.com", "path": "token"}}
    config = {
        "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/vivace",
        "AWS_WEB_IDENTITY_TOKEN_FILE": "/var/run/secrets/eks/token",
        "AWS_ENDPOINT_URL_STS": f"https://{sts}",
        "SSL_CERT_FILE": "/etc/vivace/secrets/public/ca.crt",
    }
    pods = {
        "extraVolumes": [{"name": "eks", "projected": {"sources": [token]}}],
        "extraVolumeMounts": [{"name": "eks", "mountPath": "/var/run/secrets/eks"}],
    }
    store, own = minio(release), {"config": config, "defaults": pods, "secretFiles": {"public": "public-cas"}}

    def encrypted_blocks() -> list[str]:
        blocks = store.blocks()
        for block in blocks[:1]:
            assert f"arn:aws:kms:{services.KMS_KEY}" in ask_minio(release.cluster, f"/{block}", "--head")
        return blocks

    return Store(merged(store.values, own, {"storage": {"sse": {"kmsKeyId": services.KMS_KEY}}}), encrypted_blocks)


def google(release: Release) -> Store:
    """A mock, which is also the only server that pods may ask for tokens."""
    host = ensure(release.cluster, "google", 8080, 'exec python3 "$TESTS/stand_ins/google.py"')
    config = {"GOOGLE_BASE_URL": f"http://{host}", "GOOGLE_ALLOW_HTTP": True}
    config |= {"GCE_METADATA_HOST": host, "GCE_METADATA_IP": host}
    url = f"http://{release.cluster.address(services.NAMESPACE, 'google')}:8080"

    def blocks() -> list[str]:
        token = json.loads(_fetch(f"{url}/service-accounts/default/token", {"Metadata-Flavor": "Google"}))
        bearer = {"Authorization": f"Bearer {token['access_token']}"}
        return re.findall("<Key>(.*?)</Key>", _fetch(f"{url}/traces?prefix={release.namespace}/blocks", bearer))

    return Store({"storage": {"url": f"gs://traces/{release.namespace}"}, "config": config}, blocks)


def azure(release: Release) -> Store:
    """Azurite, Microsoft's emulator, with a container for the release."""
    script = f"""export AZURITE_ACCOUNTS={AZURE_ACCOUNT}:{AZURE_KEY}
        exec node "$TOOLS/azurite/node_modules/.bin/azurite-blob" \\
        --blobHost 0.0.0.0 --location /tmp --disableProductStyleUrl --skipApiVersionCheck --disableTelemetry"""
    host = ensure(release.cluster, "azurite", 10000, script)
    account = {"AZURE_STORAGE_ACCOUNT_NAME": AZURE_ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": AZURE_KEY}
    release.set_secret("storage-account", account)
    _ask_azurite(release, "PUT", "restype=container")
    config = {"AZURE_ENDPOINT": f"http://{host}/{AZURE_ACCOUNT}", "AZURE_ALLOW_HTTP": True}
    listing = "comp=list&prefix=production/blocks&restype=container"
    values = {"storage": {"url": f"az://{release.namespace}/production"}, "config": config}
    return Store(values, lambda: re.findall("<Name>(.*?)</Name>", _ask_azurite(release, "GET", listing)))


def _ask_azurite(release: Release, method: str, sorted_query: str) -> str:
    """Signed by the scheme Shared Key."""
    path = f"/{AZURE_ACCOUNT}/{release.namespace}"
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    # Eleven standard headers are empty.
    lines = [method, *[""] * 11, *map(":".join, headers.items()), f"/{AZURE_ACCOUNT}{path}"]
    lines += sorted_query.replace("=", ":").split("&")
    signature = base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), "\n".join(lines).encode(), "sha256"))
    headers["Authorization"] = f"SharedKey {AZURE_ACCOUNT}:{signature.decode()}"
    address = release.cluster.address(services.NAMESPACE, "azurite")
    return _fetch(f"http://{address}:10000{path}?{sorted_query}", headers, method)


def _fetch(url: str, headers: dict[str, str], method: str = "GET") -> str:
    with urllib.request.urlopen(urllib.request.Request(url, None, headers, method=method), timeout=60) as answer:
        return answer.read().decode()
