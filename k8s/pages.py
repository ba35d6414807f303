#!/usr/bin/env python3
"""Writes the files that are made from others: the chart's table of values, the manifests for kustomize, and dashboards.

`make chart-pages` runs it; a test compares the files.
"""

import json
import re
import subprocess
from pathlib import Path

import yaml

from dashboards import dashboards

K8S = Path(__file__).resolve().parent
CHART = K8S / "charts/vivace"
README = CHART / "README.md"
DEFAULTS = CHART / "files/defaults.yaml"
MANIFESTS = K8S / "kustomize/base/vivace.yaml"
HELM = K8S.parent / ".tools/chart/helm4/bin/helm"
MARK = "<!-- Everything below is made from values.yaml by `make chart-pages`. -->\n"


def readme():
    """The README with the table of values, which are the comments of values.yaml."""
    text = (CHART / "values.yaml").read_text()
    defaults = yaml.safe_load(text)
    rows, path, comment = [], [], []
    for line in text.splitlines():
        section = re.fullmatch(r"# -- (.*) --", line)
        key = re.match(r"( *)(\w+):", line)
        if section:
            rows.append((None, section[1]))
        elif line.strip().startswith("#"):
            comment.append(line.strip("# "))
            continue
        elif key:
            path = [*path[: len(key[1]) // 2], key[2]]
            if comment:
                rows.append((".".join(path), " ".join(comment)))
        comment = []
    documented = {name for name, _ in rows if name}
    lines = []
    for name, meaning in rows:
        if name is None:
            lines += ["", f"### {meaning}", "", "| value | default | meaning |", "| --- | --- | --- |"]
            continue
        default = defaults
        for part in name.split("."):
            default = default[part]
        parent = any(other.startswith(f"{name}.") for other in documented)
        shown = "" if parent or default in ("", None, [], {}) else f"`{json.dumps(default).strip(chr(34))}`"
        lines.append(f"| `{name}` | {shown} | " + meaning.replace("|", "\\|") + " |")
    return README.read_text().split(MARK)[0] + MARK + "\n".join(lines + old_values()) + "\n"


def old_values():
    """The table of what became of the values of tempo-distributed."""
    old = yaml.safe_load((CHART / "files/tempo-distributed.yaml").read_text())
    rows = {key: f"now `{new}`" for key, new in old["moved"].items()}
    rows |= {key: f"refused; instead: {instead}" for key, instead in old["refused"].items()}
    rows |= {key: f"ignored: {why}" for key, why in old["ignored"].items()}
    rows |= {key: f"do not copy it: {why}" for key, why in old["different"].items()}
    head = ["", "## Values of tempo-distributed that differ", "", "`*` stands for every component.", ""]
    return head + ["| value | here |", "| --- | --- |"] + [f"| `{key}` | {rows[key]} |" for key in sorted(rows)]


def defaults() -> str:
    """The values without their comments. Templates can read this file, but not values.yaml."""
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    lines = [f"{key}: {json.dumps(value)}\n" for key, value in values.items()]
    return "# Made from values.yaml by `make chart-pages`.\n" + "".join(lines)


def manifests():
    """The objects of the chart, with settings from a ConfigMap that kustomize makes, and without Helm's marks."""
    sources = [
        {"configMapRef": {"name": "vivace-settings"}},
        {"secretRef": {"name": "vivace-credentials", "optional": True}},
    ]
    values = yaml.safe_dump({"defaults": {"extraEnvFrom": sources}})
    command = [HELM, "template", "vivace", CHART, "--no-hooks", "--kube-version", "1.31.0", "--values", "-"]
    rendered = subprocess.run(command, input=values, capture_output=True, text=True, check=True).stdout
    # Kustomize does not see namespaces in addresses; the short ones hold for all.
    objects = [thing for thing in yaml.safe_load_all(rendered.replace(".default.svc.cluster.local", "")) if thing]
    settings = {line.split("=")[0] for line in (K8S / "kustomize/base/settings.env").read_text().splitlines()}
    for thing in objects:
        del thing["metadata"]["namespace"]
        for label in ("helm.sh/chart", "app.kubernetes.io/managed-by"):
            del thing["metadata"]["labels"][label]
        if thing["kind"] == "Deployment":
            container = thing["spec"]["template"]["spec"]["containers"][0]
            if "env" in container:
                container["env"] = [variable for variable in container["env"] if variable["name"] not in settings]
    head = "# Made from the chart by `make chart-pages`. Change it by a kustomization, such as ../example.\n"
    return head + yaml.safe_dump_all(objects, sort_keys=False, width=1000)


def pages():
    """All these files with their text."""
    return {
        DEFAULTS: defaults(),
        README: readme(),
        MANIFESTS: manifests(),
        **{CHART / "files/dashboards" / name: text for name, text in dashboards().items()},
    }


if __name__ == "__main__":
    # The manifests are rendered with it.
    DEFAULTS.write_text(defaults())
    for file, text in pages().items():
        file.write_text(text)
