"""Completes a tempo.yaml with what Tempo read beside it: its flags, its variables and its per-tenant overrides."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from migration import flags
from migration.files import Unreadable, documents, find, refuse_repetitions, text_of
from migration.move import Move
from migration.sources import Source

# `${NAME}` with what follows the name, or an escaped `$${`.
REFERENCE = re.compile(r"\$(\$\{)|\$\{(?:env:)?([A-Za-z_]\w*)([^}]*)\}")
FALLBACK = re.compile(r"(?::?[-=]|:(?![?+]))(.*)")
ASSIGNMENT = re.compile(r"""(?:export\s+)?(\w+)\s*=\s*(?:'([^']*)'|"((?:[^"\\]|\\.)*)"|(?!['"])(.*?))(?:\s+#.*)?""")


class Variables:
    """Replaces references by their values, and remembers where each came from."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.environment = environment
        self.used: set[str] = set()
        # The variables that are not set but have a default.
        self.defaulted: set[str] = set()
        self.missing: set[str] = set()

    def expand(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {self.filled(name): self.expand(inner) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.expand(inner) for inner in value]
        if not (isinstance(value, str) and REFERENCE.search(value)):
            return value

        # Only what reads the same afterwards gets a type, so that a password such as 007 stays as it is.
        text = self.filled(value)
        return yaml.safe_load(text) if re.fullmatch(r"true|false|0|[1-9][0-9]*", text) else text

    def filled(self, text: str) -> str:
        return REFERENCE.sub(self.value_of, text)

    def value_of(self, reference: re.Match[str]) -> str:
        escaped, name, rest = reference.groups()
        if escaped:
            return escaped

        fallback = FALLBACK.fullmatch(rest)
        if rest and not (fallback or rest.startswith(":?")):
            raise Unreadable(f"The expression with ${{{name}}} cannot be evaluated. Write its result into the file.")
        if fallback and name not in self.environment:
            self.defaulted.add(name)
        if fallback and not self.environment.get(name):
            return fallback[1]
        (self.used if name in self.environment else self.missing).add(name)
        return self.environment.get(name, "")


def complete(
    source: Source, texts: dict[str, str], folder: Path, environment: Mapping[str, str], notes: list[str]
) -> Variables:
    """Changes `source` and `texts`."""
    variables = Variables(environment)
    # Compose or systemd expands the variables in flags, whether or not Tempo expands those in its files.
    source.flags = flags.joined([variables.filled(word) for word in source.flags])
    in_force = {flags.name_of(flag): flags.value_of(flag) for flag in source.flags}
    expands = in_force.get("config.expand-env", True)
    if expands:
        source.values = variables.expand(source.values)

    path = find(source.values, ["overrides", "per_tenant_override_config"])
    # A flag takes precedence, so the file of the configuration may not be the one in force.
    if path and "overrides" not in texts and in_force.get(flags.OVERRIDES_FILE, path) == path:
        # The path is often that in a container, to which the file beside tempo.yaml is mounted.
        places = [folder / str(path), folder / Path(str(path)).name]
        if file := next(filter(Path.is_file, places), None):
            texts["overrides"] = text_of(str(file))
            refuse_repetitions(texts["overrides"], str(file))
            notes.append(f"The per-tenant overrides were read from {file}.")
    if expands and "overrides" in texts:
        parts = documents(texts["overrides"], "the file of overrides", notes)
        texts["overrides"] = yaml.safe_dump_all(variables.expand(parts), sort_keys=False)

    # Without its endpoint, for example, a bucket would be looked for at Amazon.
    if variables.missing:
        raise Unreadable(
            f"The configuration uses variables that are not set: {', '.join(sorted(variables.missing))}.\n"
            "Set them as Tempo has them, even if empty, or name their file with --env-file.\n"
            "If Tempo does not expand the variables in its files, end the command with: -- -config.expand-env=false"
        )
    refuse_other_words(source.flags)
    if variables.used:
        notes.append(f"The values of these variables were filled in: {', '.join(sorted(variables.used))}.")
    return variables


def warn_of_defaults(move: Move, variables: Variables) -> None:
    """Tempo's compose file or unit may set a variable that this shell lacks."""
    if not variables.defaulted:
        return

    move.is_protection_in_doubt = True
    move.first.append(
        f"The defaults of these variables were used: {', '.join(sorted(variables.defaulted))}. Export them with "
        "Tempo's values, or name their file with --env-file, and convert again. An empty value confirms the default."
    )


def read_variables(names: list[str]) -> dict[str, str]:
    """The variables in files of Compose or systemd."""
    found = {}
    for name in names:
        for number, line in enumerate(map(str.strip, text_of(name).splitlines()), 1):
            if assignment := ASSIGNMENT.fullmatch(line):
                variable, literal, quoted, bare = assignment.groups("")
                found[variable] = literal or re.sub(r'\\([\\"$`])', r"\1", quoted) or bare
            elif line and not line.startswith(("#", ";")):
                raise Unreadable(f"{name} cannot be read: line {number} is not NAME=VALUE")
    return found


def refuse_other_words(words: list[str]) -> None:
    for number, word in enumerate(words, 1):
        # Without the word itself, which may have a password.
        if not flags.is_one_flag(word):
            raise Unreadable(f"Flag {number} after `--` is not one flag. Write each as a word of its own: -name=value.")
