"""Decides from samples whether a node's resources level off. Pure."""

import math
import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Resource:
    """The level of a run's last quarter may exceed the third quarter's level by `share` of it, plus `slack`."""

    share: float
    slack: float
    level: Callable[[Sequence[float]], float] = statistics.median
    rise_max: float = math.inf
    """The most that `share` and `slack` together allow."""


RESOURCES = {
    # Full caches are most of an agent's memory, and a share of them would hide a leak.
    "memory_mib": Resource(0.05, 1, rise_max=2.5),
    "descriptors": Resource(0, 4),
    # The log grows and is cut in segments of 16 MiB, so its peaks are compared.
    "raft_log_mib": Resource(0, 16, max),
    # A gossip snapshot is compacted only at 128 KiB.
    "other_data_kib": Resource(0.05, 128),
    # An application with a proxy has about ten files while it lives.
    "files": Resource(0, 10),
}


def levels(resource: str, samples: Sequence[Mapping[str, float]]) -> list[float]:
    """The level of a resource in each quarter of at least four samples."""
    values = [sample[resource] for sample in samples]
    quarters = [values[len(values) * n // 4 : len(values) * (n + 1) // 4] for n in range(4)]
    return [round(RESOURCES[resource].level(quarter), 1) for quarter in quarters]


def growth_faults(samples: Sequence[Mapping[str, float]]) -> list[str]:
    """The resources that still grow. The first half of the run is left to caches and tombstones, which expire."""
    faults = []
    for name, resource in RESOURCES.items():
        *_, before, last = levels(name, samples)
        if last > before + min(before * resource.share + resource.slack, resource.rise_max):
            faults.append(f"{name} grew from {before:g} to {last:g}")
    return faults
