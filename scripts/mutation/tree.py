"""Builds a copy of the sources in which the variable BARNABAS_MUTANT switches a mutant on.

A build for each mutant would take minutes, because most crates depend on those that are mutated. Here, a mutated
function has both of its bodies, so one build serves all mutants. The copy keeps the numbers of all lines.
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

from .sample import Mutant

SWITCH = Path(__file__).with_name("switch.rs")
BUILD = ["cargo", "build", "--workspace", "--features=later-tiers", "--all-targets", "--keep-going"]
BODY_FILE = re.compile(r"mutant_bodies/(\d+)\.rs")

type Message = dict[str, Any]


def build(root: Path, tree: Path, mutants: list[Mutant]) -> tuple[list[Mutant], list[Message]]:
    """Returns the mutants that compile, and the messages of cargo about the build with these."""
    while True:
        write_tree(root, tree, mutants)
        cargo = subprocess.run(
            [*BUILD, "--quiet", "--message-format=json"], cwd=tree, check=False, capture_output=True, text=True
        )
        messages = [json.loads(line) for line in cargo.stdout.splitlines()]
        if cargo.returncode == 0:
            return mutants, messages
        errors = [it["message"] for it in messages if it.get("message", {}).get("level") == "error"]
        broken = {mutant for error in errors for mutant in causes(error, mutants)}
        if not broken:
            sys.exit("".join(error["rendered"] for error in errors) + cargo.stderr)
        print(f"{len(broken)} mutants do not compile.", flush=True)
        mutants = [mutant for mutant in mutants if mutant not in broken]


def causes(error: Message, mutants: list[Mutant]) -> list[Mutant]:
    """Returns the mutants that have caused an error of the compiler."""
    if body := BODY_FILE.search(error["rendered"]):
        return [mutant for mutant in mutants if mutant.number == int(body[1])]
    # A `const fn` cannot call the switch, and two bodies cannot return the same closure as `impl Trait`.
    return [
        mutant
        for mutant in mutants
        for span in error["spans"]
        if span["file_name"] == mutant.file and span["line_start"] in mutant.lines
    ]


def write_tree(root: Path, tree: Path, mutants: list[Mutant]) -> None:
    """Writes only the files that differ, so that cargo builds only their crates again."""
    changed = mutated_files(root, tree, mutants)
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(listing, cwd=root, check=True, stdout=subprocess.PIPE, text=True).stdout
    names = {name for name in listed.split("\0") if (root / name).is_file()}
    # The compiler refuses a module that is both in its former and in its new place.
    for file in tree.glob("**/*.rs"):
        if str(file.relative_to(tree)) not in names and not BODY_FILE.search(str(file)):
            file.unlink()
    for name in names:
        source = root / name
        write_if_different(tree / name, changed[name].encode() if name in changed else source.read_bytes())
        (tree / name).chmod(source.stat().st_mode)
    for mutant in mutants:
        write_if_different(body_file(tree, mutant), mutant.body.encode())


def mutated_files(root: Path, tree: Path, mutants: list[Mutant]) -> dict[str, str]:
    by_file = defaultdict(list)
    for mutant in mutants:
        by_file[mutant.file].append(mutant)
    texts = {}
    for name, its_mutants in by_file.items():
        text = (root / name).read_text()
        # From the end on, so that no insertion moves the place of a later one.
        for mutant in sorted(its_mutants, key=lambda it: it.body_start, reverse=True):
            body = f'include!("{body_file(tree, mutant)}")'
            switch = f" if crate::mutants::is_active({mutant.number}) {{ return {body}; }}"
            text = text[: mutant.body_start] + switch + text[mutant.body_start :]
        texts[name] = text
    for name in {crate_root(root, file) for file in by_file}:
        text = texts.get(name) or (root / name).read_text()
        texts[name] = f'{text}#[path = "{SWITCH}"] mod mutants;\n'
    return texts


def crate_root(root: Path, file: str) -> str:
    directory = next(it for it in Path(file).parents if (root / it / "Cargo.toml").exists())
    return str(directory / "lib.rs")


def body_file(tree: Path, mutant: Mutant) -> Path:
    return tree / f"mutant_bodies/{mutant.number}.rs"


def write_if_different(path: Path, content: bytes) -> None:
    if not path.exists() or path.read_bytes() != content:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
