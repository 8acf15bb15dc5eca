"""The methods that wrap the control API."""

import json
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, Literal
from urllib.parse import urlencode

from ._http import CLEAN_UP_TIMEOUT_S, send


class Controls:
    control_url: str

    def report(self) -> str:
        """Describes the topics, the groups, the refused requests and the faults."""
        with send(self.control_url, "GET", "/report", timeout=CLEAN_UP_TIMEOUT_S) as response:
            return response.read().decode()

    def reset_records(self) -> None:
        """Removes lag, open transactions, faults and the records of all but the kept topics. Clients survive this."""
        self._post("/reset", mode="records")

    def reset(self) -> None:
        """Removes everything that the start did not create. Clients must be created again."""
        self._post("/reset")

    def wait_for_stable(self, group: str, members: int | None = None, *, timeout: float = 30) -> None:
        """Waits until the next record will reach the group. Timeouts are in seconds."""
        self._wait("stable", timeout, group=group, members=members)

    def wait_for_consumed(self, group: str, *topics: str, timeout: float = 30) -> None:
        """Waits until the group has committed all records of the topics."""
        self._wait("consumed", timeout, group=group, topics=topics)

    def wait_for_records(self, topic: str, count: int, *, timeout: float = 30) -> None:
        """Waits until the topic has at least so many committed records."""
        self._wait("records", timeout, topic=topic, count=count)

    def wait_for_hits(self, fault: int, count: int, *, timeout: float = 30) -> None:
        """Waits until a fault has affected so many requests."""
        self._wait("hits", timeout, fault=fault, count=count)

    def add_fault(self, **rule: object) -> int:
        """Injects a fault such as `match={"api": "Produce"}, error="NOT_ENOUGH_REPLICAS"`, and returns its id."""
        return int(self._post("/faults", **rule)["id"])

    def clear_faults(self) -> None:
        """Deletes all faults."""
        self.call("DELETE", "/faults")

    def requests(self, **match: object) -> list[dict[str, Any]]:
        """The latest requests of clients, such as those with `api="Produce"`."""
        return list(self.call("GET", f"/requests?{urlencode(match)}")["requests"])

    def stop_node(self, node: int, mode: Literal["orderly", "crash", "freeze"] = "orderly") -> None:
        """Stops a broker. The first one has the id `first_node_id`."""
        self._post(f"/nodes/{node}/stop", mode=mode)

    def start_node(self, node: int) -> None:
        """Starts a stopped broker, and waits until it is in sync."""
        self._post(f"/nodes/{node}/start")

    def move_leader(self, topic: str, partition: int, node: int) -> None:
        """Makes a broker the leader of a partition."""
        self._post("/leaders", topic=topic, partition=partition, node=node)

    def advance_clock(self, by: timedelta) -> None:
        """Ages all stored data, and runs retention, compaction and expiry."""
        self._post("/clock", advance_ms=by // timedelta(milliseconds=1))

    def end_session(self, group: str, client: str | None = None) -> None:
        """Removes the members with a client id from the group, or all members."""
        self._post("/sessions/end", group=group, client=client)

    def call(self, method: str, path: str, body: Mapping[str, object] | None = None) -> Any:
        """Sends any call of the control API, and returns the parsed response."""
        with send(self.control_url, method, path, body) as response:
            return json.load(response)

    def _post(self, path: str, /, **body: object) -> Any:
        return self.call("POST", path, body)

    def _wait(self, condition: str, timeout: float, **fields: object) -> None:
        self.call("POST", "/wait", {"for": condition, "timeout_ms": round(timeout * 1000), **fields})
