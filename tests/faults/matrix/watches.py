"""Values that change every second, and watches that are out while they do not show the last acknowledged change.

A value is an IP address that encodes its version, so that one pattern finds it in a key, in JSON and in protobuf.
"""

import contextlib
import itertools
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from faults.lab import CALL_ERRORS, Refused
from faults.lab.agents import Agent
from faults.matrix.plan import DEADLINE, PERIOD

_VERSION = re.compile(rb"198\.19\.(\d+)\.(\d+)")
_LONGER_THAN_A_BLOCKING_QUERY = 660


def background(task: Callable[..., object], *arguments: object) -> None:
    threading.Thread(target=task, args=arguments, daemon=True).start()


class Beacon:
    def __init__(self) -> None:
        self.acknowledged = 1
        """The version that a current watch shows. No watch is current before the first write."""

    def keep_writing(self, write: Callable[[str], object]) -> None:
        for version in itertools.count(1):
            with contextlib.suppress(*CALL_ERRORS):
                write("198.19.{}.{}".format(*divmod(version, 256)))
                self.acknowledged = version
            time.sleep(PERIOD)


class Watch:
    def __init__(self, beacon: Beacon) -> None:
        self._beacon = beacon
        self._changed = threading.Condition()
        self._version = 0
        self._error = ""

    def follow(self, responses: Callable[[], Iterable[bytes]]) -> None:
        """Takes responses forever, and starts again after an error, as an application would."""
        while True:
            try:
                for response in responses():
                    self.show(response)
            except CALL_ERRORS as error:
                self._error = f" after {error}"
            time.sleep(PERIOD)

    def show(self, response: bytes) -> None:
        found = _VERSION.search(response)
        with self._changed:
            self._version = int(found[1]) * 256 + int(found[2]) if found else 0
            self._error = ""
            self._changed.notify_all()

    def require_current(self, seconds: float = DEADLINE) -> None:
        wanted = self._beacon.acknowledged
        with self._changed:
            if not self._changed.wait_for(lambda: self._version >= wanted, seconds):
                raise Refused(("not current" if self._version else "empty") + self._error)


def blocking_query(agent: Agent, path: str, token: str) -> Iterator[bytes]:
    """The responses to a repeated blocking query with the default wait. `path` has a query string."""
    index = 1
    while True:
        response = agent.http("GET", f"{path}&index={index}", token=token, timeout=_LONGER_THAN_A_BLOCKING_QUERY)
        index = max(response.index, 1)
        yield response.body
