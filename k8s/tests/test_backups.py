"""What the chart renders for backups and restores. test_standalone_life.py runs them."""

import pytest

from chart import container, example, minimal, pods, refusal, render, variables
from test_settings import run
from trees import Values, having, notes

ONE = {"standalone": {"enabled": True}}
STORE = {"url": "s3://traces/vivace", "endpoint": "https://store.test", "existingSecret": "bucket"}
TO_BUCKET = {"enabled": True, "url": "s3://backups/vivace", "endpoint": "http://other:9000", "existingSecret": "keys"}
TO_CLAIM = {"enabled": True, "existingClaim": "nas"}
KEYS = {"prefix": "BACKUP_", "secretRef": {"name": "keys"}}
MOUNT = {"name": "backup", "mountPath": "/backup"}


def one_pod(**values: object) -> Values:
    return pods(render(ONE | values))["StatefulSet", "standalone"]["spec"]


def containers(pod: Values) -> dict[str, Values]:
    return {one["name"]: one for one in pod.get("initContainers", []) + pod["containers"]}


def own_variables(one: Values) -> dict[str, str]:
    return {entry["name"]: entry["value"] for entry in one["env"] if entry["name"].startswith("BACKUP_")}


def test_one_pod_backs_up_its_volume_and_only_backup_and_restore_have_the_keys() -> None:
    found = containers(one_pod(storage=STORE, backup=TO_BUCKET, persistence={"restoreFrom": TO_BUCKET["url"]}))
    assert list(found) == ["move", "restore", "standalone", "backup"]
    assert found["backup"]["args"] == ["backup", "s3://backups/vivace", "--every", "24h", "--keep", "7d"]
    assert found["backup"]["resources"]["limits"] == {"memory": "512Mi"}
    assert not {"ports", "readinessProbe", "livenessProbe"} & set(found["backup"])

    main = found["standalone"]
    for name in ("backup", "restore"):
        assert found[name]["envFrom"] == [*main["envFrom"], KEYS]
        assert own_variables(found[name]) == {"BACKUP_AWS_ENDPOINT": "http://other:9000", "BACKUP_AWS_ALLOW_HTTP": "true"}
        assert [entry for entry in main["env"] if entry not in found[name]["env"]] == []
        assert found[name]["volumeMounts"] == main["volumeMounts"]

    for name in ("move", "standalone"):
        assert KEYS not in found[name]["envFrom"] and own_variables(found[name]) == {}


def test_without_keys_of_its_own_a_backup_uses_those_of_the_store() -> None:
    found = containers(one_pod(storage=STORE, backup={"enabled": True, "url": "s3://backups"}))
    assert (found["backup"]["env"], found["backup"]["envFrom"]) == (found["standalone"]["env"], found["standalone"]["envFrom"])


def test_the_server_does_not_see_the_claim_of_backups() -> None:
    pod = one_pod(backup=TO_CLAIM)
    found = containers(pod)
    assert {"name": "backup", "persistentVolumeClaim": {"claimName": "nas"}} in pod["volumes"]
    assert found["backup"]["args"][1] == "/backup/vivace"
    assert MOUNT in found["backup"]["volumeMounts"] and MOUNT not in found["standalone"]["volumeMounts"]
    assert one_pod(backup=TO_CLAIM | {"enabled": False}) == one_pod()


def test_a_restore_takes_a_point_also_while_backups_are_off() -> None:
    restore = {"restoreFrom": "/backup/vivace", "restorePoint": 20_000_000, "restoreSkipDamaged": True}
    found = containers(one_pod(backup=TO_CLAIM | {"enabled": False}, persistence=restore))
    assert list(found) == ["restore", "standalone"]
    assert found["restore"]["args"] == ["restore", "--if-empty", "--point", "20000000", "--skip-damaged", "/backup/vivace"]
    assert MOUNT in found["restore"]["volumeMounts"]

    done = run(*found["restore"]["args"], environment=(("VIVACE_DATA_DIR", "/dev/null/data"),))
    assert done.returncode == 1, f"wrong arguments give 2: {done.stderr}"


def test_the_stages_apart_get_one_pod_for_backups() -> None:
    objects = render(example("production"))
    spec = objects["Deployment", "backup"]["spec"]
    assert (spec["replicas"], spec["strategy"]) == (1, {"type": "Recreate"})
    assert KEYS | {"secretRef": {"name": "backup-keys"}} in container(spec["template"])["envFrom"]

    backup, compactor = variables(spec["template"]), variables(pods(objects)["Deployment", "compactor"])
    assert {name for name, _ in compactor.items() - backup.items()} == {"VIVACE_COMPACTOR_RETENTION"}
    assert objects["NetworkPolicy", "backup"]["spec"]["egress"] == objects["NetworkPolicy", "compactor"]["spec"]["egress"]
    assert ("Deployment", "backup") not in render(minimal()) | render(example("standalone"))


def test_a_private_ca_of_one_bucket_does_not_hide_that_of_the_other() -> None:
    store = STORE | {"tls": {"existingSecret": "store-ca"}}
    public = pods(render(minimal(storage=store, backup=TO_BUCKET)))["Deployment", "backup"]
    assert variables(public)["SSL_CERT_FILE"] == "/etc/vivace/secrets/storage/ca.crt"
    assert variables(public)["SSL_CERT_DIR"] == "/etc/ssl/certs"

    private = pods(render(minimal(backup=TO_BUCKET | {"tls": {"existingSecret": "ca"}})))["Deployment", "backup"]
    assert variables(private)["SSL_CERT_DIR"] == "/etc/ssl/certs:/etc/vivace/backup-ca"
    assert {"name": "backup-ca", "mountPath": "/etc/vivace/backup-ca"} in container(private)["volumeMounts"]


def test_notes_say_whether_there_are_backups() -> None:
    scheduled = notes(ONE | {"backup": TO_CLAIM})
    assert "pod/x-vivace-standalone-0 -c backup -- vivace restore --list /backup/vivace" in scheduled
    assert "only copy" not in scheduled and "NOTE" not in scheduled

    assert "only copy" in notes(ONE | {"backup": TO_CLAIM | {"enabled": False}})


@pytest.mark.parametrize(
    "changes, text",
    [
        ({}, "needs a destination"),
        ({"backup.url": "s3://backups", "backup.existingClaim": "nas"}, "are both set"),
        ({"backup.existingClaim": "x-vivace-data"}, "is the volume of the data"),
        ({"backup.url": "s3://traces/vivace/backup", "storage.url": "s3://traces/vivace"}, "is within storage.url"),
        ({"backup.url": "file:///data/backup"}, "names a folder of the pod"),
        ({"backup.url": "s3://backups", "backup.every": "daily"}, "every"),
        ({"backup.url": "s3://backups", "backup.resources.limits.memory": "512m"}, "Write 512Mi"),
    ],
)
def test_what_cannot_work_is_refused(changes: Values, text: str) -> None:
    assert text in refusal(having(ONE | {"backup": {"enabled": True}}, changes))
