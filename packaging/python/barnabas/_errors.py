"""The exception and the warning of this package."""


class BarnabasError(Exception):
    """The cluster cannot start, refuses a call, or does not reach the condition of a wait."""


class BarnabasWarning(UserWarning):
    """The cluster ignores a setting, such as an unknown option."""
