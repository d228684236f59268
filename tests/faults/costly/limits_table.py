"""The server's limits as the source defines them, and as docs/run/limits.md lists them."""

import functools
import math
import re
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]

_DEFINITION = re.compile(r"^(?:pub(?:\(\w+\))? )?const (\w+): [\w:]+ = ([^;]+);", re.MULTILINE)
_ROW = re.compile(r"^\|[^|]+\| `([\w-]+::[\w:]+)` \| ([\d,.]+) ?(\w*)[^|]*\|", re.MULTILINE)
_UNITS = {"": 1, "bytes": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "ms": 0.001, "s": 1, "h": 3600}


@functools.cache
def definitions(crate: str) -> list[tuple[str, str, str]]:
    """Module, name and expression of the constants at the top level of a crate's files."""
    (root,) = (path for folder in ("", "internal/*/") for path in REPOSITORY.glob(f"crates/{folder}{crate}/src"))
    files = (path.relative_to(root).with_suffix("") for path in sorted(root.rglob("*.rs")))
    return [
        ("::".join(file.parts), name, expression)
        for file in files
        if "tests" not in file.parts
        for name, expression in _DEFINITION.findall((root / file).with_suffix(".rs").read_text())
    ]


def value_of(path: str) -> float:
    """The value of `crate::NAME`, or of `crate::module::NAME` where a name is ambiguous. Durations are in seconds."""
    crate, *modules, name = path.split("::")
    suffix = "::".join(modules)
    found = [text for module, it, text in definitions(crate) if it == name and module.endswith(suffix)]
    if len(found) != 1:
        raise LookupError(f"{path} has {len(found)} definitions")
    return _evaluate(found[0])


def constant(path: str) -> int:
    return int(value_of(path))


def documented() -> dict[str, float]:
    """The constants of the table, with the values that it states."""
    rows = _ROW.findall((REPOSITORY / "docs/run/limits.md").read_text())
    return {path: float(number.replace(",", "")) * _UNITS[unit] for path, number, unit in rows}


def _evaluate(expression: str) -> float:
    if duration := re.fullmatch(r"Duration::from_(secs|millis)\((.*)\)", expression):
        return _evaluate(duration[2]) * (1 if duration[1] == "secs" else 0.001)
    product, _, shift = expression.partition("<<")
    return math.prod(int(factor) for factor in product.split("*")) << int(shift or 0)
