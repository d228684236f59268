"""What the machine did while writes were slow: it tells a host's pause, a slow disk and a wait for a core apart."""

import contextlib
import os
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from faults.cluster.judge import Write
from faults.cluster.node import Node
from faults.lab import Json, work_dir
from faults.lab.processes import core_waits

_PERIOD = 0.1
_STALLS_MAX = 12
_STEAL_COLUMN = 8
_MAJOR_FAULTS_COLUMN = 9


@dataclass(frozen=True)
class Reading:
    """A figure that was measured between two Unix times."""

    name: str
    start: float
    end: float
    value: float


class Recorder:
    """Takes these readings ten times a second:

    - `steal_ms`: the host ran something else on a core; the worst core
    - `sync_ms`: an append and `fdatasync` beside the servers' data
    - `timer_ms`: the recorder itself woke this late
    - `runqueue_ms.GROUP`: a thread was ready but had no core; the worst thread of the client, of Raft, or of the rest
    - `major_faults`: pages of a program had to be read from disk; the worst process
    - `snapshots`: the number of servers whose snapshots changed
    """

    def __init__(self, nodes: Sequence[Node], client_pid: int) -> None:
        self.readings: list[Reading] = []
        self._nodes = nodes
        self._client_pid = client_pid
        self._groups: dict[str, str] = {}
        self._over = threading.Event()

    @contextlib.contextmanager
    def recording(self) -> Iterator[None]:
        threads = [threading.Thread(target=task) for task in (self._read_counters, self._time_syncs)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self._over.set()
            for thread in threads:
                thread.join()

    def _time_syncs(self) -> None:
        with (work_dir() / "sync-probe").open("wb", buffering=0) as file:
            file.truncate(16 << 20)  # sparse, like a segment of the Raft log
            while not self._over.wait(_PERIOD):
                start = time.time()
                file.write(bytes(512))
                os.fdatasync(file)
                end = time.time()
                self.readings.append(Reading("sync_ms", start, end, (end - start) * 1000))

    def _read_counters(self) -> None:
        start = time.time()
        counters = dict(self._counters())
        snapshots = self._snapshots()
        while (asleep := time.time()) and not self._over.wait(_PERIOD):
            end = time.time()
            figures = {"timer_ms": (end - asleep - _PERIOD) * 1000}
            for (name, source), total in self._counters():
                figures[name] = max(figures.get(name, 0), total - counters.get((name, source), 0))
                counters[name, source] = total
            before, snapshots = snapshots, self._snapshots()
            figures["snapshots"] = sum(old != new for old, new in zip(before, snapshots, strict=True))
            self.readings += [Reading(name, start, end, value) for name, value in figures.items()]
            start = end

    def _snapshots(self) -> list[set[Path]]:
        return [set(node.data.glob("raft/snapshots/*")) for node in self._nodes]

    def _counters(self) -> Iterator[tuple[tuple[str, str], float]]:
        """Totals so far, by the reading's name and the core, process or thread."""
        for columns in map(str.split, Path("/proc/stat").read_text().splitlines()[1:]):
            if columns[0].startswith("cpu"):
                yield ("steal_ms", columns[0]), int(columns[_STEAL_COLUMN]) * 1000 / os.sysconf("SC_CLK_TCK")
        for pid in (self._client_pid, *(node.process.pid for node in self._nodes)):
            after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            yield ("major_faults", str(pid)), int(after_name[_MAJOR_FAULTS_COLUMN])
            for thread, seconds in core_waits(pid).items():
                with contextlib.suppress(OSError):  # the thread has ended
                    group = "client" if pid == self._client_pid else self._group(thread)
                    yield (f"runqueue_ms.{group}", thread.name), seconds * 1000

    def _group(self, thread: Path) -> str:
        if thread.name not in self._groups:
            name = (thread / "comm").read_text()
            self._groups[thread.name] = "raft" if name.startswith(("raft", "apply")) else "rest"
        return self._groups[thread.name]


def explain(
    writes: Sequence[Write], limit_ms: float, readings: Sequence[Reading], roles: Mapping[str, str]
) -> dict[str, Json]:
    """The spread of each reading, and the worst stalls with the highest readings during each. Pure.

    A stall is a series of late writes that overlap. `roles` names the servers by their addresses.
    """
    stalls: list[list[Write]] = []
    end = 0.0
    for write in sorted(writes, key=lambda write: write.start):
        if write.is_late(limit_ms):
            if not stalls or write.start > end:
                stalls.append([])
            stalls[-1].append(write)
            end = max(end, write.end)

    def describe(stall: Sequence[Write]) -> dict[str, Json]:
        start = stall[0].start
        end = max(write.end for write in stall)
        during = _by_name([reading for reading in readings if reading.start < end and reading.end > start])
        return {
            "at_s": round(start - min(write.start for write in writes), 1),
            "ms": round((end - start) * 1000),
            "through": Counter(roles[write.server] for write in stall),
            **{name: round(values[-1]) for name, values in during.items()},
        }

    worst = sorted(stalls, key=len, reverse=True)[:_STALLS_MAX]
    return {
        "writes": len(writes),
        "late_writes": Counter(roles[write.server] for stall in stalls for write in stall),
        "machine": {name: _spread(values) for name, values in _by_name(readings).items()},
        "stall_count": len(stalls),
        "stalls": [describe(stall) for stall in sorted(worst, key=lambda stall: stall[0].start)],
    }


def _by_name(readings: Sequence[Reading]) -> dict[str, list[float]]:
    values = defaultdict(list)
    for reading in readings:
        values[reading.name].append(reading.value)
    return {name: sorted(values[name]) for name in sorted(values)}


def _spread(rising: Sequence[float]) -> dict[str, float]:
    percentiles = {f"p{percent}": round(rising[len(rising) * percent // 100], 1) for percent in (50, 99)}
    return {**percentiles, "max": round(rising[-1], 1), "sum": round(sum(rising))}
