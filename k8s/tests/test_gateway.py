"""On the cluster: senders, Grafana's streams and Prometheus get in by the addresses and credentials that the chart names."""

import json
import subprocess
import time
from pathlib import Path

import pytest

import credentials
from cluster import eventually
from release import Release, merged
from test_security import TENANTS

TRACE = "5b8efff798038103d269b633813fc60c"
STREAM = "/tempopb.StreamingQuerier/Search"
SECURITY = {key: TENANTS[key] for key in ("tls", "access", "multitenancyEnabled")}
GATEWAY = {"gateway": {"enabled": True}, "compactor": {"enabled": False}, "probe": {"enabled": False}}


def curl(url: str, address: str, *options: str, body: bytes | None = None) -> tuple[int, bytes]:
    """Status and body of the answer. The host of the URL is at `address`."""
    command = [
        "curl",
        "-sS",
        "-m",
        "60",
        "--noproxy",
        "*",
        "-w",
        "%{http_code}",
        "--connect-to",
        f"::{address}:",
        *options,
        url,
    ]
    done = subprocess.run(command + ["--data-binary", "@-"] * (body is not None), input=body, capture_output=True)
    assert done.returncode == 0, done.stderr
    return int(done.stdout[-3:]), done.stdout[:-3]


def send(url: str, address: str, *options: str) -> int:
    """Posts a batch that is larger than nginx allows by default."""
    span = {"traceId": TRACE, "spanId": "eee19b7ec3c1b174", "name": "pay"}
    span |= dict.fromkeys(["startTimeUnixNano", "endTimeUnixNano"], time.time_ns())
    body = json.dumps({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}).encode() + b" " * 2_000_000
    return curl(f"{url}/v1/traces", address, "-H", "Content-Type: application/json", *options, body=body)[0]


def streams_the_trace(url: str, address: str, *options: str) -> bool:
    """Searches as Grafana does: by gRPC, at the address of the data source."""
    # A frame of gRPC with a SearchRequest, whose field 8 is the query.
    request = b"\0\0\0\0\4" + b"\x42\2{}"
    headers = (
        "--http2-prior-knowledge" if url.startswith("http:") else "--http2",
        "-H",
        "Content-Type: application/grpc",
    )
    status, answer = curl(url + STREAM, address, *headers, "-H", "TE: trailers", *options, body=request)
    assert status == 200
    return TRACE.encode() in answer


def secure(release: Release, folder: Path) -> dict[str, str]:
    """Makes the Secrets, and returns that of `access`."""
    made = credentials.secrets(folder, release.namespace)
    for name, data in made.items():
        release.set_secret(name, data)
    return made["vivace-access"]


def test_tls_and_tokens_through_the_gateway(release: Release, tmp_path: Path) -> None:
    tokens = secure(release, tmp_path)
    release.install(release.values(**merged(SECURITY, GATEWAY, {"metaMonitoring": TENANTS["metaMonitoring"]})))
    release.test()
    url, gateway = f"https://x-vivace-gateway.{release.namespace}.svc.cluster.local", release.address("gateway")
    trusting = ("--cacert", str(tmp_path / "ca.crt"))
    shop, bank = ((*trusting, "-u", f"{name}:{tokens[f'{name}-token']}") for name in ("shop", "bank"))

    assert send(url, gateway, *trusting) == 401 and send(url, gateway, *shop) == 200
    assert streams_the_trace(url, gateway, *shop) and streams_the_trace(f"{url}:4317", gateway, *shop)
    assert not streams_the_trace(url, gateway, *bank) and not streams_the_trace(url, gateway, *trusting)
    assert curl(f"{url}/api/traces/{TRACE}", gateway, "--http1.1", *shop)[0] == 200
    assert curl(f"{url}/metrics", gateway, *shop)[0] == 404

    scrape = json.loads(release.kubectl("get", "servicemonitor/x-vivace", "-o", "json"))["spec"]["endpoints"][0]
    metrics = f"{scrape['scheme']}://{scrape['tlsConfig']['serverName']}:3200/metrics"
    token = ("--oauth2-bearer", tokens[scrape["authorization"]["credentials"]["key"]])
    querier = release.pods("querier")[0]["status"]["podIP"]
    assert curl(metrics, querier, *trusting)[0] == 401 and curl(metrics, querier, *trusting, *token)[0] == 200

    release.set_secret("vivace-tls", credentials.certificate(tmp_path, ["vivace", "renewed.example.com"]))
    eventually(
        "the gateway has the new certificate", lambda: streams_the_trace("https://renewed.example.com", gateway, *shop)
    )
    assert release.warnings() == []


@pytest.mark.nightly
def test_streams_and_queries_share_a_port_without_tls(release: Release) -> None:
    release.install(release.values(**GATEWAY))
    url, gateway = "http://gateway", release.address("gateway")
    assert send(url, gateway) == 200 and streams_the_trace(url, gateway) and streams_the_trace(f"{url}:4317", gateway)
    assert curl(f"{url}/api/traces/{TRACE}", gateway)[0] == 200


@pytest.mark.nightly
def test_client_certificates_are_required_at_the_gateway_too(release: Release, tmp_path: Path) -> None:
    tokens = secure(release, tmp_path)
    release.set_secret("client", credentials.certificate(tmp_path, ["client"]))
    tls = {"existingSecret": "vivace-tls", "clientCertificate": "required", "existingClientSecret": "client"}
    callers = {"prober": {"certificates": ["client"], "tenants": "all", "verbs": ["write", "read"]}}
    release.set_secret("callers", {"credentials.yaml": json.dumps(callers)})
    release.install(
        release.values(tls=tls, access={"modes": ["mtls", "tokens"], "existingSecret": "callers"}, **GATEWAY)
    )
    release.test()

    url, gateway = "https://vivace", release.address("gateway")
    trusting = ("--cacert", str(tmp_path / "ca.crt"))
    shown = (*trusting, "--cert", str(tmp_path / "tls.crt"), "--key", str(tmp_path / "tls.key"))
    assert curl(f"{url}/api/echo", gateway, *trusting) == (401, b"A client certificate is required.\n")
    assert send(url, gateway, *shown) == 401, "the certificate of the gateway is no credential"
    release.set_secret("callers", {"credentials.yaml": tokens["credentials.yaml"].replace('["shop"]', "all")})
    shop = (*shown, "--oauth2-bearer", tokens["shop-token"])
    eventually("the new credential sends", lambda: send(url, gateway, *shop) == 200)
    eventually("it reads", lambda: streams_the_trace(url, gateway, *shop))
