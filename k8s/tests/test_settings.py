"""The binary takes what the chart gives it: environment, arguments and overrides."""

import functools
import re
import subprocess

import pytest

from chart import EXAMPLES, VIVACE, container, example, minimal, pods, refusal, render
from trees import having

OF_PODS = {
    "status.podIP": "10.0.0.1",
    "metadata.name": "x-vivace-ingester-7d9f-abcde",
    "metadata.labels['topology.kubernetes.io/zone']": "us-east-1a",
}


@functools.cache
def run(*arguments, environment=()):
    return subprocess.run([VIVACE, *arguments], env=dict(environment), capture_output=True, text=True, timeout=30)


def environment_of(pod):
    """What Kubernetes makes of the variables of a pod."""
    found = {}
    for entry in container(pod).get("env", []):
        source = entry.get("valueFrom", {})
        value = entry.get("value", OF_PODS.get(source.get("fieldRef", {}).get("fieldPath"), "from-a-secret-of-32-characters-or-more"))
        # References to variables that come later stay as they are, and are wrong.
        found[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda name: found.get(name[1], name[0]), value)
    return found


def stages(name):
    everything = pods(render(example(name))).items()
    return [(of, pod) for of, pod in everything if of[1] not in ("memcached", "gateway")]


@pytest.mark.parametrize("name", [path.stem for path in EXAMPLES])
def test_every_environment_is_accepted(name):
    for of, pod in stages(name):
        environment = environment_of(pod)
        done = run("config", environment=tuple(environment.items()))
        assert done.returncode == 0, f"{of}: {done.stderr}"
        assert "$(" not in "".join(environment.values()), of


def test_settings_arrive():
    ingester = dict(stages("production"))["Deployment", "ingester"]
    lines = run("config", environment=tuple(environment_of(ingester).items())).stdout.splitlines()
    for line in (
        "VIVACE_ADVERTISE_ADDRESS=10.0.0.1:9095",
        "VIVACE_INGESTER_BLOCK_AGE_MAX=1m",
        "VIVACE_KAFKA_BROKERS=kafka-0:9093,kafka-1:9093",
        "VIVACE_SHUTDOWN_GRACE=45s",
        "VIVACE_TOPICS_PARTITIONS=32",
    ):
        assert line in lines


def test_readers_learn_their_zone_and_its_rack() -> None:
    values = having(minimal(), {"kafka.racks": {"us-east-1a": "use1-az4", "us-east-1b": "use1-az6"}})
    ingester = environment_of(pods(render(values))["Deployment", "ingester"])
    lines = run("config", environment=tuple(ingester.items())).stdout.splitlines()
    assert "VIVACE_KAFKA_RACK=us-east-1a" in lines
    assert "VIVACE_KAFKA_RACK_NAMES=us-east-1a=use1-az4,us-east-1b=use1-az6" in lines

    without = having(minimal(), {"kafka.readWithinZone": False})
    assert "VIVACE_KAFKA_RACK" not in environment_of(pods(render(without))["Deployment", "ingester"])


def test_tokens_for_kafka_arrive() -> None:
    oauth = {"mechanism": "OAUTHBEARER", "tokenUrl": "https://login.test/token", "scope": "a", "username": "client"}
    for sasl in (oauth | {"tokenFile": "/run/token"}, {"mechanism": "AWS_MSK_IAM"}):
        values = having(minimal(), {"kafka.securityProtocol": "sasl_ssl", "kafka.sasl": sasl})
        ingester = environment_of(pods(render(values))["Deployment", "ingester"])
        lines = run("config", environment=tuple(ingester.items())).stdout.splitlines()
        for key, value in sasl.items():
            assert f"VIVACE_KAFKA_SASL_{re.sub('(?=[A-Z])', '_', key).upper()}={value}" in lines
    job = {"topics.create": "job", "serviceAccount.annotations": {"eks.amazonaws.com/role-arn": "arn"}}
    assert "lacks the role for AWS_MSK_IAM" in refusal(having(values, job))


def test_strimzi_makes_the_topics_that_stages_use():
    config = {"VIVACE_TOPICS_USAGE": "vivace.use", "VIVACE_TOPICS_REJECTED_RETENTION": "9d"}
    objects = render({**example("operators"), "config": config})
    ingester = environment_of(pods(objects)["Deployment", "ingester"])
    lines = run("config", environment=tuple(ingester.items())).stdout.splitlines()
    used = dict(line.split("=", 1) for line in lines if re.match(r"VIVACE_TOPICS_\w+=vivace\.", line))
    made = {thing["spec"]["topicName"]: thing["spec"] for (kind, _), thing in objects.items() if kind == "KafkaTopic"}
    assert sorted(made) == sorted(used.values())
    hours = {
        name: spec["config"].get("retention.ms", 0) / 3_600_000 for name, spec in made.items() if spec["partitions"] == 1
    }
    assert hours == {"vivace.owners": 0, "vivace.rejected": 9 * 24, "vivace.use": 1}
    assert made["vivace.use"]["config"]["segment.ms"] == 600_000
    assert made["vivace.spans"]["config"] == {
        "cleanup.policy": "delete",
        "max.message.bytes": 20 * 2**20 + 4096,
        "message.timestamp.type": "LogAppendTime",
        "min.insync.replicas": 2,
        "retention.bytes": -1,
        "retention.ms": 24 * 3_600_000,
        "segment.ms": 3 * 3_600_000,
        "unclean.leader.election.enable": False,
    }


def test_wrong_settings_would_be_noticed():
    pod = pods(render(minimal(config={"VIVACE_QUERIER_JBS_MAX": 1})))["Deployment", "querier"]
    done = run("config", environment=tuple(environment_of(pod).items()))
    assert done.returncode != 0 and "VIVACE_QUERIER_JBS_MAX" in done.stderr


def test_the_binary_has_every_command():
    commands = {tuple(container(pod)["args"]) for name in ("production", "operators") for _, pod in stages(name)}
    for command in commands:
        done = run(*command, "--help")
        assert done.returncode == 0, f"{command}: {done.stderr}"


def test_overrides_are_accepted(tmp_path):
    file = tmp_path / "overrides.yaml"
    for name in ("minimal", "production"):
        file.write_text(render(example(name))["ConfigMap", "overrides"]["data"]["overrides.yaml"])
        environment = {"VIVACE_DATA_DIR": str(tmp_path), "VIVACE_OVERRIDES_FILE": str(file)}
        done = run("compactor", "--dry-run", environment=(*environment.items(), ("TRY", name)))
        assert done.returncode == 0, done.stderr
