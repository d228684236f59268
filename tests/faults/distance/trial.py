"""One part of `distance`, in namespaces of its own: PART BINARY ROUND_TRIP_MS REPEATS."""

import sys
from pathlib import Path

from faults.distance.deployment import Deployment
from faults.distance.parts import PARTS
from faults.lab.trials import be_trial


def _measure(part: str, binary: str, round_trip_ms: str, repeats: str) -> dict[str, list[float]]:
    round_trip = int(round_trip_ms) / 1000
    measurements = PARTS[part](Deployment(Path(binary), round_trip))
    seconds = [next(measurements) for _ in range(int(repeats))]
    return {name: [repeat[name] / round_trip for repeat in seconds] for name in seconds[0]}


if __name__ == "__main__":
    be_trial(lambda: _measure(*sys.argv[1:]))
