"""A Kafka cluster for tests. With pytest, use the fixtures `barnabas` and `shared_barnabas`."""

from ._cluster import Barnabas
from ._errors import BarnabasError, BarnabasWarning

__all__ = ["Barnabas", "BarnabasError", "BarnabasWarning"]
