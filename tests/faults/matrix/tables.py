"""The results as text. Each function takes proconsul's rows, followed by Consul's if there are any."""

from collections.abc import Iterable, Sequence
from typing import Literal

from faults.matrix.judge import Rows
from faults.matrix.plan import DEPENDENCIES, PROBES, ROWS


def details(programs: Sequence[Rows]) -> str:
    """Every cell: a table for each dependency, with a line for each probe."""
    lines = []
    for dependency, names in _measured(programs[0]).items():
        heads = [head for name in names for head in (name.partition(":")[2], "back")]
        lines += ["", _aligned(DEPENDENCIES[dependency].title, heads)]
        for probe in programs[0][names[0]]["cells"]:
            mark = " *" if dependency in PROBES[probe].needs else ""
            cells = []
            for name in names:
                cells += [_longest(programs, [name], [probe], "during"), _longest(programs, [name], [probe], "back")]
            lines.append(_aligned(f"  {probe}{mark}", cells))
    return "\n".join(lines)


def summary(programs: Sequence[Rows]) -> str:
    """A Markdown table with the longest outage in each group of probes."""
    groups: dict[str, list[str]] = {}
    for name, probe in PROBES.items():
        groups.setdefault(probe.group, []).append(name)
    lines = [_markdown(["dependency", "state", *groups]), "|---|---|" + "--:|" * len(groups)]
    for dependency, names in _measured(programs[0]).items():
        for name in names:
            title = DEPENDENCIES[dependency].title if name == names[0] else ""
            cells = [_longest(programs, [name], probes, "during") for probes in groups.values()]
            lines.append(_markdown([title, name.partition(":")[2], *cells]))
        lines.append(_markdown(["", "back", *(_longest(programs, names, p, "back") for p in groups.values())]))
    return "\n".join(lines)


def _measured(rows: Rows) -> dict[str, list[str]]:
    by_dependency: dict[str, list[str]] = {}
    for name in ROWS:
        if name in rows:
            by_dependency.setdefault(name.partition(":")[0], []).append(name)
    return by_dependency


def _longest(
    programs: Sequence[Rows], names: Sequence[str], probes: Sequence[str], phase: Literal["during", "back"]
) -> str:
    figures = []
    for rows in programs:
        cells = [cell for name in names if name in rows for p, cell in rows[name]["cells"].items() if p in probes]
        unfinished = "+" if phase == "back" and not all(cell["recovered"] for cell in cells) else ""
        figures.append(f"{max(cell[phase] for cell in cells):.0f}{unfinished}" if cells else "?")
    if set(figures) == {"0"}:
        return "0"
    return figures[0] + "".join(f" ({figure})" for figure in figures[1:])


def _aligned(head: str, cells: Iterable[str]) -> str:
    return f"{head:20}" + "".join(f"{cell:>13}" for cell in cells)


def _markdown(cells: Iterable[str]) -> str:
    return f"| {' | '.join(cells)} |"
