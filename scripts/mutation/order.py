"""Decides in which order the tests of a mutant run.

A thousand tests can reach one function, and together they take a quarter of an hour. The order changes only how soon
the test comes that fails.
"""

import math
import re
from collections import Counter

from .sample import Mutant
from .suite import Baseline

# Words count as equal if they begin alike, as `snapshot` and `snapshots` do.
STEM_LETTERS = 5


def likeliest_first(mutant: Mutant, baselines: list[Baseline]) -> list[Baseline]:
    """Returns the tests that reach a mutant.

    The unit tests of its crate come first. Then come the tests whose names share rare words with the mutant's file and
    function, unless they are much slower than others.
    """
    reaching = [it for it in baselines if mutant.number in it.reached]
    subject = stems(mutant.name)
    shared = {it: subject & stems(it.test.path) for it in reaching}
    frequency = Counter(stem for its_stems in shared.values() for stem in its_stems)
    own_program = mutant.package.replace("-", "_")

    def rank(baseline: Baseline) -> tuple[bool, float]:
        rarity = sum(math.log(len(reaching) / frequency[stem]) for stem in shared[baseline])
        return baseline.test.program != own_program, math.log1p(baseline.seconds) - rarity

    return sorted(reaching, key=rank)


def stems(name: str) -> set[str]:
    words = re.findall(r"[A-Z]?[a-z]{3,}", name)
    return {word.lower()[:STEM_LETTERS] for word in words}
