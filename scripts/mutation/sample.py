"""Draws mutants from those that cargo-mutants lists."""

import json
import random
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

CRATES = ["log", "replica", "quorum", "controller", "coordinator", "security", "backup"]
# Only tests use this code, but cargo-mutants does not see that.
TEST_FILES = ["*_test.rs", "testkit.rs", "**/security/fuzz.rs", "**/quorum/inspection.rs", "**/group/scenario.rs"]
BODY_START = re.compile(r"\bfn \w+.*?\{$", re.DOTALL | re.MULTILINE)


@dataclass(frozen=True)
class Mutant:
    """A small change of one function."""

    number: int
    # Its place and its change, in the words of cargo-mutants.
    name: str
    package: str
    file: str
    # The position in the file after the opening brace of the function.
    body_start: int
    # The lines of the function.
    lines: range
    # The changed body, with its braces.
    body: str
    # The same change as a patch for the ordinary sources.
    patch: str


def draw(cargo_mutants: Path, root: Path, seed: int, count: int) -> list[Mutant]:
    """Returns a random sample. A larger one with the same seed begins with the same mutants."""
    command = [str(cargo_mutants), "mutants", "--list", "--json", "--no-shuffle"]
    command += [f"--package=barnabas-{crate}" for crate in CRATES]
    command += [f"--exclude={pattern}" for pattern in TEST_FILES]
    listed = json.loads(subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE).stdout)
    # The value of a constant cannot be switched at run time.
    entries = [entry for entry in listed if entry["function"]]
    print(f"The crates have {len(entries)} possible mutants.")
    random.Random(seed).shuffle(entries)
    return [from_entry(root, number, entry) for number, entry in enumerate(entries[:count], start=1)]


def from_entry(root: Path, number: int, entry: dict[str, Any]) -> Mutant:
    text = (root / entry["file"]).read_text()
    function = entry["function"]["span"]
    # The sources are formatted, so the first line of a function that ends with a brace begins its body.
    head = BODY_START.search(text, position(text, function["start"]))
    assert head, f"{entry['name']} is in no function"
    before = text[head.end() : position(text, entry["span"]["start"])]
    after = text[position(text, entry["span"]["end"]) : position(text, function["end"])]
    return Mutant(
        number=number,
        name=entry["name"],
        package=entry["package"],
        file=entry["file"],
        body_start=head.end(),
        lines=range(function["start"]["line"], function["end"]["line"] + 1),
        body="{" + before + entry["replacement"] + after,
        patch=entry["diff"],
    )


def position(text: str, place: dict[str, int]) -> int:
    """Converts a line and a column, which both begin at 1."""
    earlier_lines = text.split("\n")[: place["line"] - 1]
    return sum(len(line) + 1 for line in earlier_lines) + place["column"] - 1
