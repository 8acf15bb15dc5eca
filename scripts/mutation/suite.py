"""Runs the tests of the first two tiers, each in a process of its own."""

import contextlib
import os
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from .tree import Message

LATER_TIER_MODULES = {"release", "release_alone", "long"}
# These test the tests, and the text of the sources.
IGNORED_PROGRAMS = {"protocol_tests", "benchmarks", "bench", "run-tests", "barnabas_tidy"}
FIRST_RUN_SECONDS_MAX = 600


@dataclass(frozen=True)
class Test:
    # The name of cargo's target, such as `barnabas_log` or `protocol`.
    program: str
    path: str
    executable: str
    directory: str

    def __str__(self) -> str:
        return f"{self.program}::{self.path}"


@dataclass(frozen=True)
class Baseline:
    """A test that has passed without a mutant."""

    test: Test
    seconds: float
    # The mutants whose functions it has called.
    reached: frozenset[int]

    def catches(self, mutant: int) -> bool:
        """Whether the test fails or hangs with the mutant, then passes without it, and fails with it again.

        So neither chance nor a machine that other mutants keep busy can raise the figure.
        """
        seconds_max = 3 * self.seconds + 10
        mutated = {"BARNABAS_MUTANT": str(mutant)}
        return (
            not passes(self.test, mutated, seconds_max)
            and passes(self.test, {}, seconds_max)
            and not passes(self.test, mutated, seconds_max)
        )


def find_tests(messages: list[Message]) -> list[Test]:
    tests = []
    for message in messages:
        if not message.get("profile", {}).get("test") or message["target"]["name"] in IGNORED_PROGRAMS:
            continue
        directory = str(Path(message["manifest_path"]).parent)
        listing = subprocess.run([message["executable"], "--list"], check=True, stdout=subprocess.PIPE, text=True)
        paths = [line.removesuffix(": test") for line in listing.stdout.splitlines() if line.endswith(": test")]
        tests += [
            Test(message["target"]["name"], path, message["executable"], directory)
            for path in paths
            if LATER_TIER_MODULES.isdisjoint(path.split("::"))
        ]
    return tests


def run_without_mutant(test: Test) -> Baseline | None:
    """Returns nothing if the test fails."""
    with tempfile.NamedTemporaryFile("r") as reached:
        started = time.monotonic()
        if not passes(test, {"BARNABAS_REACHED_MUTANTS": reached.name}, FIRST_RUN_SECONDS_MAX):
            return None
        return Baseline(test, time.monotonic() - started, frozenset(map(int, reached)))


def passes(test: Test, variables: dict[str, str], seconds_max: float) -> bool:
    process = subprocess.Popen(
        [test.executable, "--exact", test.path],
        cwd=test.directory,
        env=os.environ | variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        process_group=0,
    )
    try:
        return process.wait(seconds_max) == 0
    except subprocess.TimeoutExpired:
        return False
    finally:
        # A test that is killed cannot stop its nodes.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
