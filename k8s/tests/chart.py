"""Renders the chart for the tests, each combination of values once."""

import copy
import functools
import os
import subprocess
from pathlib import Path

import yaml

ROOT = Path(__file__).parents[2]
CHART = ROOT / "k8s/charts/vivace"
TOOLS = ROOT / ".tools/chart"
HELMS = ["helm3", "helm4"]
# The oldest version that the chart supports, one with everything that it makes use of, and the newest.
KUBES = ["1.25.0", "1.31.0", "1.37.0"]
EXAMPLES = sorted(CHART.glob("ci/*.yaml"))
MINIMAL = yaml.safe_load((CHART / "ci/minimal.yaml").read_text())
# Lets the chart publish Vivace without a login.
BEHIND_A_PROXY = {"access": {"checkedByProxy": True}}
# For programs in Go that end at once.
LESS_GARBAGE_COLLECTION = {"GOGC": "400"}
# The binary under test. Absolute, since some tests start it in a folder of their own.
VIVACE = str(Path(os.environ.get("VIVACE_BINARY", ROOT / "target/debug/vivace")).absolute())


def helm(*arguments, version="helm4", values=None, environment=None):
    """Runs helm and returns the finished process. `values` are put into its standard input."""
    command = [TOOLS / version / "bin/helm", *arguments]
    if values is not None:
        command += ["--values", "-"]
    environment = (environment or os.environ) | LESS_GARBAGE_COLLECTION
    return subprocess.run(command, input=yaml.safe_dump(values), capture_output=True, text=True, env=environment)


@functools.cache
def _render(values, kube, version, chart):
    done = helm(
        "template",
        "x",
        chart,
        "--namespace",
        "tracing",
        "--kube-version",
        kube,
        version=version,
        values=yaml.safe_load(values),
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def render(values, kube="1.37.0", version="helm4", chart=CHART):
    """All objects that the chart makes of these values, by (kind, name without the release's)."""
    text = _render(yaml.safe_dump(values), kube, version, chart)
    objects = [thing for thing in yaml.load_all(text, yaml.CSafeLoader) if thing]
    found = {(thing["kind"], short(thing["metadata"]["name"])): thing for thing in objects}
    assert len(found) == len(objects), "two objects have one name"
    return found


def short(name):
    """`ingester` for `x-vivace-ingester`."""
    for prefix in ("x-vivace", "x-tempo"):
        if name.startswith(prefix):
            return name.removeprefix(prefix).removeprefix("-")
    return name


def minimal(**values):
    """The least values that work, and these."""
    return {**copy.deepcopy(MINIMAL), **values}


def example(name):
    """The values of a file in `ci/`."""
    return yaml.safe_load((CHART / f"ci/{name}.yaml").read_text())


def refusal(values, chart=CHART):
    """What helm says against these values."""
    done = helm("template", "x", chart, values=values)
    assert done.returncode != 0, "helm accepts the values"
    return done.stderr


def pods(objects):
    """The pods of all workloads, tasks and tests, by the names of their objects."""
    found = {}
    for (kind, name), thing in objects.items():
        spec = thing.get("spec", {})
        if kind == "Pod":
            found[kind, name] = thing
        elif kind == "CronJob":
            found[kind, name] = spec["jobTemplate"]["spec"]["template"]
        elif kind in ("Deployment", "StatefulSet", "Job"):
            found[kind, name] = spec["template"]
    return found


def container(pod):
    """The main container."""
    return pod["spec"]["containers"][0]


def variables(pod):
    """Environment variables with a text, by name."""
    return {entry["name"]: entry.get("value") for entry in container(pod).get("env", [])}
