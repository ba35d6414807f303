"""The chart that users upgrade from, and values as it took them.

It is kept as an archive, so that a checkout without history has it, too. It was made by
git archive --format=tar.gz --prefix=vivace/ --output=k8s/tests/previous-chart.tgz 7d3ece8:k8s/charts/vivace
"""

import copy
import functools
import json
import operator
import tarfile
from pathlib import Path

import jsonschema
import yaml

from release import Values

ARCHIVE = Path(__file__).with_name("previous-chart.tgz")


def _read(name: str) -> bytes:
    with tarfile.open(ARCHIVE) as archive:
        return archive.extractfile(f"vivace/{name}").read()


def values_in(name: str) -> Values:
    """A file of that chart, such as `ci/minimal.yaml`."""
    return yaml.safe_load(_read(name))


def known_part(values: Values) -> Values:
    """The values without the keys that came later."""
    sections = values_in("values.yaml")
    known = copy.deepcopy({key: value for key, value in values.items() if key in sections and value is not None})
    for error in list(jsonschema.Draft7Validator(json.loads(_read("values.schema.json"))).iter_errors(known)):
        if error.validator == "additionalProperties":
            section = functools.reduce(operator.getitem, error.absolute_path, known)
            for key in set(section) - set(error.schema["properties"]):
                del section[key]
    return known
