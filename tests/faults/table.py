"""The table of scenarios."""

from dataclasses import dataclass

from faults.needs import Need


@dataclass(frozen=True)
class Scenario:
    name: str
    module: str
    """Below `faults`. It has `main(options) -> int`, and `add_arguments(parser)` if it has options of its own."""
    duration: str
    """With the default options, on two cores."""
    about: str
    needs: tuple[Need, ...] = ()


SCENARIOS: dict[str, list[Scenario]] = {
    "No call hurts the others": [
        Scenario("costly", "costly", "10 min", "the most costly request of each method: memory, elections, pings"),
    ],
}
"""The scenarios, by the heading under which they are listed."""
