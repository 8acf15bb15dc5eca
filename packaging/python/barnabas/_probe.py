"""Checks that the address of an attached cluster leads to that cluster, with the request that its lease provides."""

import socket

from ._errors import BarnabasError

_TIMEOUT_S = 2
_RESPONSE_BYTES_MAX = 1 << 20


def check_address(values: dict[str, str]) -> None:
    if "PROBE_REQUEST" not in values:
        return
    host, _, port = values["BOOTSTRAP_SERVERS"].split(",")[0].rpartition(":")
    try:
        with (
            socket.create_connection((host.strip("[]"), int(port)), _TIMEOUT_S) as broker,
            broker.makefile("rb") as file,
        ):
            broker.sendall(bytes.fromhex(values["PROBE_REQUEST"]))
            size = int.from_bytes(file.read(4), "big")
            response = file.read(min(size, _RESPONSE_BYTES_MAX))
    except OSError:
        # Only a response is proof. A test may have stopped the broker, or its clients may run on another host.
        return
    if response and len(response) == size and values["PROBE_EXPECTED"].encode() not in response:
        raise BarnabasError(values["PROBE_FAILURE"])
