"""The parts of scripts/mutants.

- `sample`: draws mutants from those that cargo-mutants lists.
- `tree`: builds a copy of the sources in which a variable switches each mutant on.
- `suite`: runs the tests of that copy.
"""
