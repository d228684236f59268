"""Waiting for conditions, and reporting whether they hold."""

import time
from collections.abc import Callable

from faults.lab.rpc import CALL_ERRORS


class Failure(Exception):
    """The scenario did not reach the point at which it can be judged. That counts as a failed run."""


class _TimeIsUp(Failure):
    """Distinguishes the end of a wait from a `Failure` that its condition raises."""


def wait_for[T](what: str, condition: Callable[[], T | None], seconds: float = 30, pause: float = 0.05) -> T:
    """Returns the first true result of `condition`, or raises `Failure`. A failed call counts as false."""
    deadline, last_error = time.monotonic() + seconds, ""
    while True:
        try:
            if result := condition():
                return result
        except CALL_ERRORS as error:
            last_error = f" (last error: {error})"
        if time.monotonic() >= deadline:
            raise _TimeIsUp(f"not within {seconds:g} s: {what}{last_error}")
        time.sleep(pause)


def until[T](condition: Callable[[], T | None], seconds: float = 30, pause: float = 0.05) -> T | None:
    """Returns the first true result of `condition`, or None when the time is up. A failed call counts as false."""
    try:
        return wait_for("a condition", condition, seconds, pause)
    except _TimeIsUp:
        return None


def verdict(holds: object, text: str) -> int:
    """Prints the result of a check, and returns it as an exit code."""
    print(("ok: " if holds else "FAULT: ") + text, flush=True)
    return 0 if holds else 1


class Checks:
    """The results of a scenario that has several checks."""

    def __init__(self) -> None:
        self._codes: list[int] = []

    def check(self, holds: object, text: str) -> None:
        self._codes.append(verdict(holds, text))

    def exit_code(self) -> int:
        """0 if there were checks and all of them hold."""
        print(f"{self._codes.count(0)} of {len(self._codes)} checks hold")
        return max(self._codes, default=1)
