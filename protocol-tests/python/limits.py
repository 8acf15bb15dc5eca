"""The time limit of a call that must succeed. Only a failing test reaches it."""

LIMIT_S = 120
