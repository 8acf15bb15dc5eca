"""Starts a cluster or attaches to one, and runs the tests that share it."""

import os
import sys
import uuid
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPException
from typing import Literal, Self

from ._controls import Controls
from ._errors import BarnabasError, BarnabasWarning
from ._http import Lease, send
from ._printed import Printed, read_lines
from ._probe import check_address
from ._process import Process

# By this name, an attached cluster refuses to be two clusters of one process.
_PROCESS = uuid.uuid4().hex


class Barnabas(Controls):
    """A running cluster on free ports. It ends with `close`, its `with` block, or this process.

    If the variable BARNABAS_CONTROL_URL is set, this attaches to the cluster at that URL instead.
    """

    bootstrap_servers: str
    schema_registry_url: str
    """Empty if an attached cluster has no schema registry."""

    _is_for_one_test = False
    _takes_turns = False
    _process: Process | None = None
    _lease: Lease | None = None

    def __init__(
        self,
        *,
        nodes: int | None = None,
        first_node_id: int | None = None,
        topics: Iterable[str] = (),
        resources: str | os.PathLike[str] | None = None,
        options: Mapping[str, object] | None = None,
        reset: Literal["records", "none"] | None = None,
        keep_topics: Iterable[str] = (),
    ) -> None:
        """`topics` are `name` or `name:partitions`, `resources` is a YAML file, and `options` are those of brokers.

        Between the tests that share the cluster, the records of all topics but `keep_topics` are deleted, unless
        `reset` is "none".
        """
        flags = {
            "nodes": nodes,
            "first-node-id": first_node_id,
            "resources": os.fspath(resources) if resources else None,
            "reset": reset,
        }
        arguments = [f"--{name}={value}" for name, value in flags.items() if value is not None]
        arguments += _repeated("topic", topics)
        arguments += _repeated("keep-topic", keep_topics)
        arguments += _repeated("override", (f"{name}={value}" for name, value in (options or {}).items()))
        if url := os.environ.get("BARNABAS_CONTROL_URL"):
            printed = self._attach(url, arguments)
        else:
            self._process = Process(arguments)
            printed = self._process.printed
            self.control_url = printed.values["CONTROL_URL"]
        self._set_addresses(printed)
        try:
            for warning in printed.warnings:
                warnings.warn(warning, BarnabasWarning, stacklevel=2)
        except BarnabasWarning:
            self.close()
            raise

    @classmethod
    def connect(cls, control_url: str) -> Self:
        """Controls a running cluster, and changes nothing in it. `close` leaves it running."""
        cluster = cls.__new__(cls)
        cluster.control_url = control_url.rstrip("/")
        with _naming_failures(control_url), send(cluster.control_url, "GET", "/addresses") as response:
            cluster._set_addresses(read_lines(response))
        return cluster

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        try:
            if failure:
                self._print_explanation()
        finally:
            self.close()

    def close(self) -> None:
        """Ends the cluster, and removes its data. A cluster that this object has not started keeps running."""
        if self._process:
            self._process.close()
        if self._lease:
            self._lease.release()

    @property
    def log(self) -> str:
        """The log of the brokers so far. It is empty unless this object has started them."""
        return self._process.log if self._process else ""

    @contextmanager
    def turn(self) -> Iterator[Self]:
        """Runs one of the tests that share this cluster: alone, after the reset, and with the report if it fails."""
        lease = Lease(self.control_url, test=True, within=self._lease.id if self._lease else None)
        log_start = len(self.log)
        try:
            yield self
        except BaseException:
            self._print_explanation(log_start)
            raise
        finally:
            lease.release()

    def _attach(self, url: str, arguments: list[str]) -> Printed:
        self.control_url = url.rstrip("/")
        with _naming_failures(f"BARNABAS_CONTROL_URL={url}"):
            self._lease = Lease(
                self.control_url,
                start=True,
                test=self._is_for_one_test,
                takes_turns=self._takes_turns,
                process=f"{_PROCESS}-{os.getpid()}",
                arguments=arguments,
            )
            try:
                check_address(self._lease.printed.values)
            except BaseException:
                self._lease.release()
                raise
        return self._lease.printed

    def _set_addresses(self, printed: Printed) -> None:
        if "BOOTSTRAP_SERVERS" not in printed.values:
            raise BarnabasError(f"{self.control_url} is no control URL of Barnabas")
        self.bootstrap_servers = printed.values["BOOTSTRAP_SERVERS"]
        self.schema_registry_url = printed.values.get("SCHEMA_REGISTRY_URL", "")

    def _explanation(self, log_start: int = 0) -> dict[str, str]:
        """The sections that explain a failed test, by their titles."""
        sections = {}
        if log := self.log[log_start:]:
            sections["Log of Barnabas"] = log
        try:
            title, _, text = self.report().partition("\n")
            sections[title] = text
        # The failure of the test matters more than any of this call, such as that of a test that blocks sockets.
        except Exception as failure:  # noqa: BLE001
            sections["Barnabas"] = f"The cluster gave no report: {failure}\n"
        return sections

    def _print_explanation(self, log_start: int = 0) -> None:
        for title, text in self._explanation(log_start).items():
            print(f"{title}:\n{text}", file=sys.stderr, flush=True)


class BarnabasForOneTest(Barnabas):
    """A cluster that one test has to itself. If it is attached, the test has its turn until `close`."""

    _is_for_one_test = True


class SharedBarnabas(Barnabas):
    """A cluster that each test uses only in its `turn`."""

    _takes_turns = True


def _repeated(flag: str, values: Iterable[str]) -> list[str]:
    return [f"--{flag}={it}" for it in ([values] if isinstance(values, str) else values)]


@contextmanager
def _naming_failures(address: str) -> Iterator[None]:
    try:
        yield
    except (BarnabasError, HTTPException, OSError) as failure:
        raise BarnabasError(f"cannot attach to {address}: {failure}") from None
