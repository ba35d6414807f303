"""Reads values as Helm does, from files as people have them. Knows no key of the chart."""

import codecs
import json
import re
import sys
from pathlib import Path
from typing import Any

import yaml

Values = dict[str, Any]
Key = tuple[str | int, ...]

# Aliases can make a small file into any number of values. This is about as many as Vivace reads.
VALUES_MAX = 2_000_000
# Numbers that Helm reads and writes, but PyYAML takes for text: 2e+07.
EXPONENT = re.compile(r"^[-+]?\d+(\.\d*)?[eE][-+]?\d+$")
# The keys of credentials. Tempo reads them as they are written, so 0123456 is no octal number.
CREDENTIAL = re.compile(r"(username|password|token|credentials|[_-]key)$", re.IGNORECASE)
# Tempo expands ${NAME} before it parses, so `[${NAME}]` is valid. Characters for private use stand in for the braces.
BRACES = re.compile(r"\$\{([\w:=./-]+)\}")
HIDDEN_BRACES = re.compile("\\$\ue000(.*?)\ue001")
# The first line of `helm get values`.
TITLE = re.compile(r"\A\s*(USER-SUPPLIED|COMPUTED) VALUES:")
# What precedes the settings at Tempo's /status/config.
STATUS_HEADING = re.compile(r"\AGET /status/config\b.*")
# Where Flux and Argo CD have values. They read only the first place that is there.
RELEASES = {"HelmRelease": ["spec.values"], "Application": ["spec.source.helm.valuesObject", "spec.source.helm.values"]}
# Where they refer to further values.
ELSEWHERE = ["spec.valuesFrom", "spec.source.helm.valueFiles", "spec.source.helm.fileParameters"]
# The texts and lists with values, which a patch cannot change in part.
REPLACED_WHOLE = ["spec.source.helm.values", "spec.source.helm.parameters", "spec.sources"]
# A parameter of Argo CD that needs no parser of Helm's --set: it has no index, escape, list or variable.
PLAIN_PARAMETER = re.compile(r"[\w/-]+(\.[\w/-]+)*=[^{$\\]*")
# Where they name their chart, and the other charts that install Tempo.
CHART_NAMES = ["spec.chart.spec.chart", "spec.source.chart"]
OTHER_CHARTS = ["grafana-tempo", "tempo-operator"]
TEMPO_CHARTS = ["tempo", "tempo-distributed", *OTHER_CHARTS]
BY_HAND = "Nothing is converted. docs/guides/migrate-from-tempo.md says how to move such an installation."
# The top of a ConfigMap or Secret, in YAML or JSON. Its text is not parsed, since a configuration may have templates.
WRAPPER = re.compile(r'(^kind|"kind"): *"?(ConfigMap|Secret|List)\b', re.MULTILINE)
UNWRAP = "Save the file that is in it. For tempo.yaml:\nkubectl get configmap NAME -o jsonpath='{.data.tempo\\.yaml}'"
WRONG_ENCODING = "the text is neither UTF-8 nor UTF-16 with a byte order mark. Save the file as UTF-8."


class Unreadable(Exception):
    """Input that cannot be used. The text names it and says why."""


class Gap(str):
    """A note that a part of the input was not read. That part may have set the retention."""


class OverridesGap(Gap):
    """The part that was not read has limits of tenants."""


class ChartName(str):
    """A note that Flux or Argo CD names the chart."""

    @property
    def chart(self) -> str:
        return self.split("`")[1]


class Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):
    """Gives what Helm gets: keys and dates are text, and the last of two equal keys holds."""

    def __init__(self, text: str) -> None:
        super().__init__(BRACES.sub("$\ue000\\1\ue001", text))
        self.repeated: list[tuple[int, str]] = []
        self.merged: set[int] = set()

    def documents(self) -> list[Any]:
        found = []
        while self.check_data():
            found.append(self.get_data())
            self.merged.clear()
        return found

    def construct_scalar(self, node: yaml.ScalarNode) -> str:
        return HIDDEN_BRACES.sub(r"${\1}", super().construct_scalar(node))

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        # Once `<<` is resolved, keys repeat on purpose.
        if id(node) not in self.merged:
            self.merged.add(id(node))
            seen = set()
            for key, value in node.value:
                if isinstance(key, yaml.ScalarNode) and key.value != "<<":
                    key.tag = "tag:yaml.org,2002:str"
                    if CREDENTIAL.search(key.value) and value.tag.endswith((":int", ":float")):
                        value.tag = key.tag
                    if key.value in seen:
                        self.repeated.append((key.start_mark.line + 1, key.value))
                    seen.add(key.value)
        super().flatten_mapping(node)
        # PyYAML keeps the repeated keys of merges, so merges of merges would grow exponentially.
        node.value = list({name_of(key): (key, value) for key, value in node.value}.values())


def name_of(key: yaml.Node) -> object:
    return key.value if isinstance(key, yaml.ScalarNode) else id(key)


Loader.add_implicit_resolver("tag:yaml.org,2002:float", EXPONENT, list("-+0123456789"))
for tag in ("timestamp", "binary", "value"):
    Loader.add_constructor(f"tag:yaml.org,2002:{tag}", Loader.construct_yaml_str)


def read(names: list[str], is_read_by_tempo: bool = False) -> tuple[Values, list[str]]:
    """The values of all files, later ones over earlier ones, and what is odd about the files."""
    values: Values = {}
    notes: list[str] = []
    objects: list[tuple[Values, str]] = []
    for name in names:
        text = text_of(name)
        if name == "-" and not text.strip():
            raise Unreadable("standard input is empty: did the command before it fail?")
        if is_read_by_tempo:
            refuse_repetitions(text, name)
        if text.startswith("COMPUTED VALUES:"):
            notes.append("These values have all defaults of the old chart. `helm get values` without --all has yours.")
        objects += [(document, name) for document in documents(TITLE.sub("", text), name, notes)]

    refuse_several_releases([document for document, _ in objects])
    for document, name in with_patches_applied(objects, notes):
        for part in unwrapped(document, name, notes):
            merge(values, part)

    if not values and (gaps := [note for note in notes if isinstance(note, Gap)]):
        raise Unreadable("\n".join([*gaps, BY_HAND]))
    return values, notes


def refuse_several_releases(objects: list[Values]) -> None:
    """Only a release and its patches may be merged. Another release would pass its volume or retention on to Tempo."""
    releases = [found for found in objects if str(found.get("kind")) in RELEASES]
    for field in ("name", "namespace"):
        names = sorted({str(name) for release in releases if (name := find(release, ["metadata", field]))})
        if len(names) > 1:
            raise Unreadable(
                f"The input has releases with different {field}s: {', '.join(names)}.\n"
                "Save the release of Tempo in a file of its own, and convert that."
            )


def with_patches_applied(objects: list[tuple[Values, str]], notes: list[str]) -> list[tuple[Values, str]]:
    """The documents with the names of their files. A release takes the place of its last patch."""
    found: list[tuple[Values, str]] = []
    for document, name in objects:
        kind = str(document.get("kind"))
        positions = (at for at, (earlier, _) in enumerate(found) if earlier.get("kind") == kind)
        position = next(positions, None) if kind in RELEASES else None
        if position is None:
            found.append((document, name))
            continue

        release, names = found.pop(position)
        for key in REPLACED_WHOLE:
            if find(release, key.split(".")) and find(document, key.split(".")):
                notes.append(f"As in Kustomize, {key} in {name} replaces all of the earlier one, and is not merged.")
        merge(release, document)
        found.append((release, names if names == name else f"{names} and {name}"))
    return found


def texts(assignments: list[str]) -> dict[str, str]:
    """The texts of `--set-file KEY=FILE`."""
    found = {}
    for assignment in assignments:
        key, _, name = assignment.partition("=")
        if key not in ("config", "overrides") or not name:
            raise Unreadable(f"--set-file {assignment}: write config=FILE or overrides=FILE")
        found[key] = text_of(name)

        # Either mistake would pass for a file without a retention.
        if WRAPPER.search(found[key]):
            raise Unreadable(f"{name} is a Kubernetes object. {UNWRAP}")
        if key == "config" and not found[key].strip():
            raise Unreadable(f"{name} is empty: did the command that saved it fail?")
        # The branches of a template may repeat a key.
        if "{{" not in found[key]:
            refuse_repetitions(found[key], name)
    return found


def refuse_repetitions(text: str, name: str) -> None:
    """For a file that Tempo reads itself. Helm would take the last of two settings, but Tempo never does."""
    try:
        loader = Loader(text)
        found = [document for document in loader.documents() if document]
    except (yaml.YAMLError, ValueError, RecursionError):
        # These mistakes are named when the file is read.
        return

    advice = "Keep only what Tempo shows at /status/config, and convert again."
    if loader.repeated:
        line, key = min(loader.repeated)
        raise Unreadable(f"{name}, line {line}: `{key}` is there twice. {advice}")
    if len(found) > 1:
        raise Unreadable(f"{name} has several YAML documents, but Tempo reads only the first. {advice}")


def text_of(name: str) -> str:
    """The text of a file, without the heading of Tempo's status page."""
    return STATUS_HEADING.sub("", decoded(name))


def decoded(name: str) -> str:
    try:
        data = sys.stdin.buffer.read() if name == "-" else Path(name).read_bytes()
    except OSError as problem:
        raise Unreadable(f"{name} cannot be read: {problem.strerror or problem}") from problem

    # PowerShell writes UTF-16 with `>`.
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as problem:
        line = problem.object.count(b"\n", 0, problem.start) + 1
        raise Unreadable(f"{name}, line {line}: {WRONG_ENCODING}") from problem

    # UTF-16 without a mark can be valid UTF-8, in which every other character is NUL.
    if "\0" in text:
        raise Unreadable(f"{name}: {WRONG_ENCODING}")
    return text


def documents(text: str, name: str, notes: list[str]) -> list[Values]:
    """The maps in a text of YAML or JSON."""
    try:
        found = [plain(document, [VALUES_MAX]) for document in parsed(text, name, notes) if document is not None]
    except yaml.MarkedYAMLError as problem:
        # Without the line itself, which may have a password.
        mark = problem.problem_mark
        where = f"line {mark.line + 1}, column {mark.column + 1}"
        raise Unreadable(f"{name} cannot be read: {where}: {problem.problem}") from problem
    except (yaml.YAMLError, ValueError) as problem:
        raise Unreadable(f"{name} cannot be read: {problem}") from problem
    except RecursionError as problem:
        raise Unreadable(f"{name} cannot be read: a value contains itself, or is nested too deeply") from problem
    if not all(isinstance(document, dict) for document in found):
        raise Unreadable(f"{name} has no values: it must be a map, as a values file or a tempo.yaml is")
    return found


def parsed(text: str, name: str, notes: list[str]) -> list[Any]:
    try:
        # JSON may be indented by tabs, YAML not.
        return [json.loads(text)]
    except ValueError:
        loader = Loader(text)
    found = loader.documents()
    for line, key in sorted(loader.repeated):
        notes.append(f"{name}, line {line}: `{key}` is there twice. As in Helm, all of the first one is ignored.")
    return found


def plain(value: Any, left: list[int]) -> Any:
    """A copy in which nothing is shared, and whole numbers are integers."""
    left[0] -= 1
    if left[0] < 0:
        raise ValueError(f"it has more than {VALUES_MAX} values")
    if isinstance(value, dict):
        return {str(key): plain(inner, left) for key, inner in value.items()}
    if isinstance(value, (list, tuple, set)):
        return [plain(inner, left) for inner in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def unwrapped(document: Values, name: str, notes: list[str]) -> list[Values]:
    """The values in a document, which may be an object of Flux or Argo CD."""
    if not ("apiVersion" in document and "kind" in document):
        return [document]
    kind = str(document["kind"])
    if source := argo_source(document):
        document = document | {"spec": {"source": source}}
    for key in CHART_NAMES:
        if (chart := find(document, key.split("."))) in OTHER_CHARTS:
            raise Unreadable(f"The {kind} in {name} installs the chart `{chart}`, which is not known.\n{BY_HAND}")
        if chart:
            notes.append(ChartName(f"The release installs the chart `{chart}`."))

    places = [key for key in RELEASES.get(kind, []) if find(document, key.split(".")) is not None]
    notes += [f"As in Argo CD, {key} in {name} is ignored, because there is {places[0]}." for key in places[1:]]
    found = [inner for key in places[:1] if (inner := find(document, key.split(".")))]
    found += argo_parameters(document, name, notes)
    if not found:
        note = f"{name} has an object of the kind {kind} without values. It was not read."
        if kind == "ConfigMap":
            note += f" {UNWRAP}"
        notes.append(note if kind == "Namespace" or kind.endswith("Repository") else Gap(note))
    if any(find(document, key.split(".")) for key in ELSEWHERE):
        notes.append(Gap(f"The {kind} in {name} takes more values from elsewhere. Name these files before it."))
    texts = [inner if isinstance(inner, str) else json.dumps(inner) for inner in found]
    return [part for text in texts for part in documents(text, f"the values in {name}", notes)]


def argo_parameters(application: Values, name: str, notes: list[str]) -> list[Values]:
    """The parameters of an Argo CD Application, as values. They take precedence over all its other values."""
    parameters = find(application, ["spec", "source", "helm", "parameters"])
    found = []
    for parameter in parameters if isinstance(parameters, list) else []:
        key, value = find(parameter, ["name"]), find(parameter, ["value"])
        if not PLAIN_PARAMETER.fullmatch(f"{key}={value}"):
            notes.append(Gap(f"The parameter {key} in {name} was not read. Move it into the Application's values."))
            continue

        # Helm's --set knows these types, and takes all else as a string.
        if not parameter.get("forceString") and re.fullmatch(r"true|false|null|0|-?[1-9][0-9]*", str(value)):
            value = json.loads(str(value))
        for step in reversed(str(key).split(".")):
            value = {step: value}
        found.append(value)
    return found


def argo_source(application: Values) -> Values | None:
    """Of the several sources of an Argo CD Application, the only one that installs Tempo."""
    sources = find(application, ["spec", "sources"])
    if not isinstance(sources, list):
        return None
    found = [source for source in sources if str(find(source, ["chart"])).split("/")[-1] in TEMPO_CHARTS]
    return found[0] if len(found) == 1 else None


def merge(into: Values, values: Values) -> None:
    for key, value in values.items():
        if isinstance(value, dict) and isinstance(into.get(key), dict):
            merge(into[key], value)
        else:
            into[key] = value


def find(values: Any, key: Key | list[str]) -> Any:
    for name in key:
        values = values.get(name) if isinstance(values, dict) else None
    return values
