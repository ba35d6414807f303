"""One pod on the cluster, as docs/guides/kubernetes.md has it. Each answer has each acknowledged span exactly once."""

import contextlib
import http.client
import json
import re
import time
from pathlib import Path

import pytest

import installations
from chart import CHART
from cluster import eventually, services
from cluster.certificates import Authority
from cluster.tools import ROOT, run
from load import Load
from release import Release, Values, merged

POD = "x-vivace-standalone-0"
APART = {"standalone": {"enabled": False}}


def steps(release: Release, **more: object) -> tuple[Values, Values, Values]:
    """The values of one pod: on its volume, with a bucket, and with Kafka, which has more partitions."""
    # Backups by hand use the keys of `storage`, also while the traces are on the volume.
    more.setdefault("backup", {"enabled": False, "url": f"s3://{services.BUCKET}/{release.namespace}-backup"})
    on_kafka = release.values(
        standalone={"enabled": True, "readinessProbe": {"periodSeconds": 1}},
        persistence={"size": "2Gi"},
        topics={"partitions": 6},
        ingester={"config": {"VIVACE_INGESTER_BLOCK_AGE_MAX": "10s"}},
        # A prober fails, rightly, if all its traces fall into restarts. `helm test` runs one.
        probe={"enabled": False},
        **more,
    )
    on_bucket = merged(on_kafka, {"kafka": {"brokers": ""}})
    return merged(on_bucket, {"storage": {"url": ""}}), on_bucket, on_kafka


def refusal(release: Release, values: Values) -> str:
    return release.helm("upgrade", CHART, values=values, fails=True)


def uninstall(release: Release) -> None:
    release.helm("uninstall")
    eventually("all pods have ended", lambda: not release.cluster.pods(release.namespace))


def wait_for_failed_start(release: Release) -> None:
    before = len(release.warnings())
    eventually("the pod fails", lambda: any("exit code 1" in text for text in release.warnings()[before:]))


def wait_for_backup(release: Release, component: str) -> None:
    """Waits for a scheduled backup that begins from now on. The next one to end may have begun earlier."""
    name = release.pods(component)[0]["metadata"]["name"]

    def backups() -> int:
        return release.kubectl("logs", name, "-c", "backup").count("It is restore point")

    wanted = backups() + 2
    eventually("a backup is made", lambda: backups() >= wanted)


def last_good_backup(release: Release) -> int:
    """The metric that the alerts read."""
    with contextlib.closing(http.client.HTTPConnection(release.address("query-frontend"), 3200)) as connection:
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
    return int(re.findall(r"^vivace_backup_last_success_timestamp_seconds (\d+)", metrics, re.MULTILINE)[0])


def test_from_one_pod_to_the_stages_apart(release: Release, authority: Authority, tmp_path: Path) -> None:
    secured = installations.tenants_tls(release, authority, tmp_path)
    access = {"modes": ["tokens"], "existingSecret": "vivace-access", "proberToken": {"name": "vivace-access"}}
    security = {"tls": {"existingSecret": "vivace-tls"}, "access": access, "multitenancyEnabled": True}
    destination = f"s3://{services.BUCKET}/{release.namespace}-backup"
    release.set_secret("backup-keys", services.S3_KEYS)
    backup = {"enabled": True, "url": destination, "endpoint": services.S3, "existingSecret": "backup-keys", "every": "5s"}
    on_volume, _, on_kafka = steps(release, backup=backup, **security)
    # At first, the backup's keys are the only ones.
    on_volume = merged(on_volume, {"storage": {"endpoint": "", "existingSecret": ""}})
    on_kafka = merged(on_kafka, {"access": {"internalToken": {"name": "vivace-access"}}})
    release.install(on_volume)
    # The load keeps the addresses of the Services to the end.
    with Load(release, secured.headers, secured.tls, with_downtime=True) as load:
        release.test()
        release.upgrade(merged(on_volume, {"image": {"tag": "next"}}))
        load.check()

        release.cluster.kill(release.namespace, POD)
        eventually("it is dead", release.warnings)
        load.check()

        wait_for_backup(release, "standalone")
        assert "cannot shrink" in refusal(release, merged(on_volume, {"persistence": {"size": "1Gi"}}))
        assert "have not moved to Kafka" in refusal(release, merged(on_kafka, APART))
        release.upgrade(on_kafka)
        load.check()
        assert "do not move back" in refusal(release, on_volume)
        assert "stay behind" in refusal(release, merged(on_kafka, {"storage": {"url": "s3://other"}}))

        release.upgrade(merged(on_kafka, APART))
        wait_for_backup(release, "backup")
        release.cluster.execute(release.pods("backup")[0], "vivace", "restore", "--check", destination)
        release.kubectl("delete", "pvc", "x-vivace-data")
        load.check()
        assert "do not move back" in refusal(release, on_volume)
        release.cluster.execute(release.pods("compactor")[0], "vivace", "audit", "--deep")
    assert sorted(release.warnings()) == ["backup ended with exit code 137", "standalone ended with exit code 137"]


def test_the_volume_outlasts_the_release_and_a_backup_outlasts_the_volume(release: Release) -> None:
    values, backup = steps(release)[0], f"s3://{services.BUCKET}/{release.namespace}-backup"
    release.install(values)
    with Load(release) as load:
        load.check()
    uninstall(release)
    release.install(values)
    load.check_again(release)

    release.cluster.execute(release.pods("standalone")[0], "vivace", "backup", backup)
    uninstall(release)
    release.kubectl("delete", "pvc", "x-vivace-data")
    release.install(merged(values, {"persistence": {"restoreFrom": backup}}))
    load.check_again(release)
    assert release.warnings() == []


def test_scheduled_backups_to_a_claim_fill_a_new_volume_and_go_on(release: Release) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": spec}
    release.cluster.apply(release.namespace, claim)
    values = steps(release, backup={"enabled": True, "existingClaim": "backups", "every": "2s"})[0]
    del values["storage"]

    release.install(values)
    with Load(release) as load:
        load.check()
    acknowledged = time.time()
    eventually("a backup has all spans", lambda: last_good_backup(release) > acknowledged)

    uninstall(release)
    release.kubectl("delete", "pvc", "x-vivace-data")
    release.install(merged(values, {"persistence": {"restoreFrom": "/backup/vivace"}}))
    load.check_again(release)

    restored = time.time()
    eventually("backups go on", lambda: last_good_backup(release) > restored)
    assert release.warnings() == []


@pytest.mark.nightly
def test_mistakes_during_a_move_lose_nothing(release: Release) -> None:
    release.helm_version = "helm3"
    on_volume, on_bucket, on_kafka = steps(release)
    release.install(on_volume)
    with Load(release, with_downtime=True) as load:
        load.check()
        backup = f"s3://{services.BUCKET}/{release.namespace}-backup"
        release.cluster.execute(release.pods("standalone")[0], "vivace", "backup", backup)

        release.helm("upgrade", CHART, values=merged(on_kafka, {"storage": {"url": "s3://no-such-bucket"}}))
        wait_for_failed_start(release)
        assert "have not moved to Kafka" in refusal(release, merged(on_kafka, APART))
        release.upgrade(on_volume)
        load.check()

        # The old backup must not take the place of the newer spans.
        forgotten = {"persistence": {"restoreFrom": backup}}
        for values in (merged(on_bucket, forgotten), merged(on_kafka, forgotten)):
            release.upgrade(values)
            load.check()
            release.helm("rollback")
            wait_for_failed_start(release)
            release.upgrade(values)
            load.check()

        release.upgrade(merged(on_kafka, APART))
        load.check()
        # Helm 3 cannot roll back to a revision whose claim it has kept.
        release.upgrade(on_kafka)
        load.check()


@pytest.mark.nightly
def test_a_restore_on_kafka_goes_on_once_the_topics_are_adopted(release: Release) -> None:
    on_volume, _, on_kafka = steps(release)
    backup = f"s3://{services.BUCKET}/{release.namespace}-backup"
    release.install(on_volume)
    with Load(release) as load:
        load.check()
    # The topics have no span of this backup.
    release.upgrade(on_kafka)
    release.cluster.execute(release.pods("standalone")[0], "vivace", "backup", backup)
    uninstall(release)
    release.kubectl("delete", "pvc", "x-vivace-data")

    values = merged(on_kafka, {"storage": {"url": f"s3://{services.BUCKET}/{release.namespace}-restored"}})
    release.helm("install", CHART, values=merged(values, {"persistence": {"restoreFrom": backup}}))
    wait_for_failed_start(release)

    [program] = re.findall(r"jq '([^']*adopt[^']*)'", (ROOT / "docs/guides/recovery.md").read_text())
    pod = run("jq", program, text=release.kubectl("get", "statefulset/x-vivace-standalone", "-o", "json"))
    release.cluster.apply(release.namespace, json.loads(pod))
    release.kubectl("wait", "--for=condition=Ready", f"pod/{POD}", "--timeout=5m")
    release.kubectl("delete", "pod", "vivace-adopt")
    load.check_again(release)

    release.upgrade(merged(values, APART))
    load.check_again(release)
