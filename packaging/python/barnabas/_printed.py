"""The lines NAME=VALUE with which a cluster describes itself."""

from collections.abc import Iterable
from dataclasses import dataclass, field


@dataclass
class Printed:
    values: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)


def read_lines(lines: Iterable[bytes], last_name: str | None = None) -> Printed:
    """Reads to the end, or to the line with `last_name` of a stream that stays open."""
    printed = Printed()
    for line in lines:
        name, _, value = line.decode(errors="replace").strip().partition("=")
        if name == "WARNING":
            printed.warnings.append(value)
        else:
            printed.values[name] = value
        if name == last_name:
            break
    return printed
