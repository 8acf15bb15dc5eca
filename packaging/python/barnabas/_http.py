"""The calls of the control API, and the leases that last as long as a call."""

import json
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from urllib.parse import urlsplit

from ._errors import BarnabasError
from ._printed import read_lines

# The limit for the calls after a test, which must not hang with the cluster.
CLEAN_UP_TIMEOUT_S = 10


def send(
    control_url: str, method: str, path: str, body: Mapping[str, object] | None = None, timeout: float | None = None
) -> HTTPResponse:
    """Returns the response of a successful call. Closing it closes the connection."""
    url = urlsplit(control_url)
    if url.scheme != "http" or not url.netloc:
        raise BarnabasError(f"{control_url!r} is no control URL, such as http://127.0.0.1:9404/test")
    # Unlike urllib, this ignores the variables for proxies.
    connection = HTTPConnection(url.netloc, timeout=timeout)
    try:
        connection.request(method, url.path + path, json.dumps(body or {}), {"Content-Type": "application/json"})
        response = connection.getresponse()
    except BaseException:
        connection.close()
        raise
    if response.status >= 300:
        with response:
            raise BarnabasError(f"{method} {path}: {response.read().decode(errors='replace').strip()}")
    return response


class Lease:
    """One use of a cluster that others may share. It ends with `release`, or with this process."""

    def __init__(self, control_url: str, **purpose: object) -> None:
        self._control_url = control_url
        self._response = send(control_url, "POST", "/leases", purpose)
        self.printed = read_lines(self._response, "LEASE")
        if "LEASE" not in self.printed.values:
            self._response.close()
            raise BarnabasError("POST /leases: the response has no lease")
        self.id = int(self.printed.values["LEASE"])

    def release(self) -> None:
        if self._response.closed:
            return
        # Closing the connection would end the lease too, but possibly after the next one has begun. If the call
        # fails, the cluster is gone.
        with self._response, suppress(BarnabasError, HTTPException, OSError):
            send(self._control_url, "DELETE", f"/leases/{self.id}", timeout=CLEAN_UP_TIMEOUT_S).close()
