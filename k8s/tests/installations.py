"""The values files of `values/`, and those that migrate.py makes, each with what it needs around it.

The cluster changes only addresses, the names and sizes of topics, and how soon blocks are stored.
"""

import shutil
import ssl
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import yaml

import credentials
import stores
from chart import BEHIND_A_PROXY, CHART, ROOT
from cluster import services
from cluster.certificates import Authority
from cluster.tools import run
from release import Release, Values, merged

HERE = ROOT / "k8s/tests"
PROMETHEUS = """touch /tmp/empty
exec "$TOOLS/prometheus/usr/bin/prometheus" --config.file=/tmp/empty --storage.tsdb.path=/tmp/data \\
    --web.enable-remote-write-receiver"""


@dataclass
class Installation:
    """One file of values, made ready for a release."""

    release: Release
    file: Values
    store: stores.Store
    # Other addresses than those of the file.
    addresses: Values = field(default_factory=dict)
    # What clients need.
    headers: dict[str, str] = field(default_factory=dict)
    tls: ssl.SSLContext | None = None
    # Where to put the chart that has Vivace as its subchart `tempo`, if there is one.
    parent: Path | None = None

    def values_and_chart(self) -> tuple[Values, Path]:
        """What Helm gets."""
        quick = {"probe": {"duration": "3s"}, "ingester": {"config": {"VIVACE_INGESTER_BLOCK_AGE_MAX": "5s"}}}
        kafka = {"kafka": {"brokers": services.KAFKA}}
        values = merged(self.file, self.release.own_topics(), quick, kafka, self.store.values, self.addresses)
        if self.parent is None:
            return values, CHART

        # What `helm dependency build` does.
        folder = shutil.copytree(HERE / "values/parent", self.parent / CHART.name)
        shutil.copytree(CHART, folder / "charts" / CHART.name)
        return {"tempo": values}, folder


def _file(name: str) -> Values:
    return yaml.safe_load((HERE / "values" / name).read_text())


def _migrated(name: str) -> Values:
    return merged(yaml.safe_load(run(sys.executable, ROOT / "k8s/migrate.py", HERE / name)), BEHIND_A_PROXY)


def _secure_kafka(release: Release, authority: Authority) -> Values:
    release.set_secret("kafka-user", services.KAFKA_USER)
    release.set_secret("company-ca", {"ca.crt": authority.file.read_text()})
    return {"kafka": {"brokers": services.KAFKA_SECURE, "tls": {"existingSecret": "company-ca"}}}


def _prometheus(release: Release) -> Values:
    host = stores.ensure(release.cluster, "prometheus", 9090, PROMETHEUS)
    return {"remoteWrite": {"url": f"http://{host}/api/v1/write"}}


def s3_kms(release: Release, authority: Authority, _: Path) -> Installation:
    store, kafka = stores.amazon(release, authority), _secure_kafka(release, authority)
    return Installation(release, _file("s3-kms.yaml"), store, kafka)


def gcs_workload_identity(release: Release, *_: object) -> Installation:
    return Installation(release, _file("gcs-workload-identity.yaml"), stores.google(release))


def azure(release: Release, *_: object) -> Installation:
    return Installation(release, _file("azure.yaml"), stores.azure(release))


def on_premises(release: Release, authority: Authority, _: Path) -> Installation:
    addresses = _secure_kafka(release, authority) | _prometheus(release)
    return Installation(release, _file("on-premises.yaml"), stores.minio(release), addresses)


def parent(release: Release, _: Authority, folder: Path) -> Installation:
    return Installation(release, _file("parent/values.yaml")["tempo"], stores.minio(release), parent=folder)


def tenants_tls(release: Release, _: Authority, folder: Path) -> Installation:
    secrets = credentials.secrets(folder, release.namespace)
    for name, data in secrets.items():
        release.set_secret(name, data)
    headers = {"Authorization": f"Bearer {secrets['vivace-access']['shop-token']}"}
    tls = ssl.create_default_context(cadata=secrets["vivace-tls"]["ca.crt"])
    return Installation(release, _file("tenants-tls.yaml"), stores.minio(release), headers=headers, tls=tls)


def tempo_1(release: Release, *_: object) -> Installation:
    release.set_secret("tempo-bucket", dict(zip(("access-key", "secret-key"), services.S3_KEYS.values())))
    file = _migrated("old-values-1.yaml")
    return Installation(release, file, stores.minio(release), headers={"X-Scope-OrgID": "shop"})


def tempo_2(release: Release, authority: Authority, _: Path) -> Installation:
    release.set_secret("mimir-writer", {"password": "mimir-secret"})
    store = stores.amazon(release, authority)
    return Installation(release, _migrated("old-values-2.yaml"), store)


Prepare = Callable[[Release, Authority, Path], Installation]
ALL: list[Prepare] = [s3_kms, gcs_workload_identity, azure, on_premises, parent, tenants_tls, tempo_1, tempo_2]
