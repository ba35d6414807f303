"""Waits for what happens in its own time."""

import socket
import time
from collections.abc import Callable
from typing import TypeVar

# Seconds that anything may take on a busy machine.
PATIENCE = 300

Result = TypeVar("Result")


def eventually(what: str, check: Callable[[], Result]) -> Result:
    """The first result of `check` that is true. It may fail until then, by an assertion or for lack of an answer."""
    deadline, problem = time.monotonic() + PATIENCE, ""
    while time.monotonic() < deadline:
        try:
            if result := check():
                return result
        except (OSError, AssertionError) as error:
            problem = f": {error}"
        time.sleep(0.3)
    raise AssertionError(f"waited {PATIENCE} s in vain until {what}{problem}")


def eventually_connects(address: str, port: int) -> None:
    """Waits until something takes connections there."""

    def connects() -> bool:
        with socket.create_connection((address, port), 2):
            return True

    eventually(f"{address}:{port} takes connections", connects)
