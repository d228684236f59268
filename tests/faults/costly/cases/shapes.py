"""Shapes of costly requests that many methods share."""

from typing import Any

from faults.costly.case import Case
from faults.costly.datacenter import Datacenter
from faults.costly.limits_table import constant
from faults.costly.payloads import Many, N, Pairs, Template, Text

LONG = Text()
NAME = Datacenter.name
NEAR = {"Source": {"Datacenter": "dc1", "Node": "node-0"}}
SKIPPED = {"Unknown": Many([0])}
"""For a request without a field that can grow: the decoder has to skip the values of an unknown field."""

_FILTER_BYTES = constant("bexpr::EXPRESSION_BYTES_MAX")


def read(method: str, request: str, arguments: dict[str, Template], **expected: Any) -> Case:
    """A read that differs from all others, so that no cached reply serves it."""
    return Case(method, request, {"MaxAge": Datacenter.number, **arguments}, **expected)


def clauses(clause: str, selector: str) -> Text:
    """The longest filter of clauses that are all false, and a last one that is true."""
    return Text(f"{clause} or ", end=f'{selector} != "{N[0]}"', size=_FILTER_BYTES)


def filtered(method: str, selector: str, arguments: dict[str, Template], reply: str) -> list[Case]:
    """The widest read of a method, with filters that evaluate every clause on every row and remove no row."""
    filters = {
        "filter of regular expressions": f'{selector} matches "[a-z]+ x{N}"',
        "filter of comparisons": f"x in {selector}",
    }
    return [
        read(method, request, {**arguments, "Filter": clauses(clause, selector)}, reply=reply)
        for request, clause in filters.items()
    ]


def by_node_meta(method: str, arguments: dict[str, Template]) -> Case:
    return read(method, "node metadata filters", {**arguments, "NodeMetaFilters": Pairs()})
