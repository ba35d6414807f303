"""Starts Kubernetes' own programs. They end with the process that started them, which is the first of its kind."""

import json
import os
import secrets
import subprocess
from pathlib import Path

from cluster import network
from cluster.api import CERTIFICATE, SERVER, Api
from cluster.tools import KUBERNETES, run
from cluster.waiting import eventually

ETCD = "http://127.0.0.1:2379"
# Seconds until a silent node is not ready, and from then until its pods are replaced. Kubernetes has 50 and 300.
NODE_GRACE, EVICTION_WAIT = 20, 1


def start(folder: Path) -> Api:
    """Starts etcd, API server, controllers and scheduler, and writes FOLDER/kubeconfig."""
    token, accounts = secrets.token_hex(16), folder / "accounts.key"
    (folder / "token").write_text(token)
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    run("openssl", "genrsa", "-out", accounts, "2048")
    _write_kubeconfig(folder, token)
    urls = (f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}")
    _start(folder, "etcd", "--data-dir=/run/etcd", *urls, "--listen-peer-urls=http://127.0.0.1:2380")
    _start(
        folder,
        "kube-apiserver",
        f"--etcd-servers={ETCD}",
        "--bind-address=127.0.0.1",
        f"--advertise-address={network.GATEWAY}",
        "--endpoint-reconciler-type=none",
        f"--cert-dir={(folder / CERTIFICATE).parent}",
        f"--service-cluster-ip-range={network.SERVICES}",
        f"--token-auth-file={folder}/tokens.csv",
        "--authorization-mode=RBAC",
        "--enable-priority-and-fairness=false",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={accounts}",
        f"--service-account-signing-key-file={accounts}",
        f"--default-unreachable-toleration-seconds={EVICTION_WAIT}",
    )
    eventually("the API server is ready", lambda: Api(folder).open("GET", "/readyz").read())
    client = (f"--kubeconfig={folder}/kubeconfig", "--secure-port=0", "--leader-elect=false", "--kube-api-qps=200")
    nodes = (f"--node-monitor-grace-period={NODE_GRACE}s", "--node-monitor-period=1s", "--node-eviction-rate=1")
    _start(folder, "kube-controller-manager", *client, *nodes, f"--root-ca-file={folder / CERTIFICATE}")
    _start(folder, "kube-scheduler", *client)
    return Api(folder)


def start_proxy(folder: Path, node: str) -> None:
    """Starts kube-proxy. One serves all nodes, as all packets pass the same router."""
    _start(
        folder,
        "kube-proxy",
        f"--kubeconfig={folder}/kubeconfig",
        f"--hostname-override={node}",
        "--proxy-mode=iptables",
        "--iptables-min-sync-period=200ms",
        "--iptables-localhost-nodeports=false",
        # Otherwise it would change settings of the whole machine.
        "--conntrack-max-per-core=0",
        "--conntrack-tcp-timeout-established=0",
        "--conntrack-tcp-timeout-close-wait=0",
        "--oom-score-adj=0",
    )


def _start(folder: Path, program: str, *arguments: str) -> None:
    environment = {"PATH": os.environ["PATH"], "GOGC": "300"}
    with (folder / f"{program}.log").open("w") as log:
        command = [KUBERNETES / program, *arguments]
        subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def _write_kubeconfig(folder: Path, token: str) -> None:
    server = {"server": SERVER, "certificate-authority": str(folder / CERTIFICATE)}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": token}}],
    }
    (folder / "kubeconfig").touch(0o600)
    (folder / "kubeconfig").write_text(json.dumps(config))
