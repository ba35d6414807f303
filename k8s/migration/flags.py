"""The syntax of Tempo's command line, which is that of Go's package `flag`."""

import re

OVERRIDES_FILE = "config.per-user-override-config"
SWITCH_VALUES = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}


def is_one_flag(word: str) -> bool:
    """A word with several flags, or a variable that holds some, would hide their settings."""
    return bool(re.match(r"-[^\s=]*(=|$)", word)) and not re.search(r"[\s,]--?[a-z]", word)


def is_switch(name: str) -> bool:
    """A switch is on if it has no `=`, and never takes the next word as its value."""
    return name.endswith(("enabled", "disabled", "expand-env"))


def name_of(word: str) -> str:
    return word.lstrip("-").partition("=")[0]


def value_of(word: str) -> str | bool:
    value = word.partition("=")[2]
    return SWITCH_VALUES.get(value or "true", value) if is_switch(name_of(word)) else value


def joined(words: list[str]) -> list[str]:
    """The flags with `-name=value` for `-name value`."""
    flags: list[str] = []
    for word in words:
        if flags and is_value_of(flags[-1], word):
            flags[-1] += f"={word}"
        elif word:
            flags.append(word)
    return flags


def is_value_of(flag: str, word: str) -> bool:
    if "=" in flag or is_switch(flag):
        return False

    # A secret may begin with anything, and the report would print it as the name of a flag.
    if flag.endswith(("key", "password", "secret", "token")):
        return True

    # A shell may have made several words of $NAME, but Kubernetes makes one of $(NAME).
    return not re.match(r"-|\$(?!\()", word)
