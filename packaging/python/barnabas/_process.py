"""The process of a cluster that this package has started."""

import os
import platform
import shutil
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from ._errors import BarnabasError
from ._printed import read_lines

_ARGUMENTS = [
    "dev",
    "--port=0",
    "--http=127.0.0.1:0",
    "--registry=127.0.0.1:0",
    "--exit-with-stdin",
    "--new-session",
    "--ignore-variables",
    "--print-warnings",
]
_LAST_NAME = "SCHEMA_REGISTRY_URL"
_START_TIMEOUT_S = 120


class Process:
    def __init__(self, arguments: list[str]) -> None:
        """Returns when the cluster is ready."""
        command = [find_binary(), *_ARGUMENTS, *arguments]
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 - `close` closes it
        self._last_log = ""
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log)
        timeout = threading.Timer(_START_TIMEOUT_S, self._process.terminate)
        timeout.daemon = True
        timeout.start()
        assert self._process.stdout
        self.printed = read_lines(self._process.stdout, _LAST_NAME)
        timeout.cancel()
        if _LAST_NAME not in self.printed.values:
            self.close()
            raise BarnabasError(f"Barnabas did not start:\n{self.log}")

    def close(self) -> None:
        with self._process:
            # A forked child may hold the pipe open.
            self._process.terminate()
        self._last_log = self.log
        self._log.close()

    @property
    def log(self) -> str:
        if self._log.closed:
            return self._last_log
        file = self._log.fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")


def find_binary() -> str:
    if given := os.environ.get("BARNABAS_BINARY"):
        return given
    system = f"{sys.platform}-{platform.machine()}"
    bundled = Path(__file__).parent / "bin" / system / "barnabas"
    if bundled.exists():
        return str(bundled)
    # On Windows, the only command of that name is the script of this package.
    if sys.platform != "win32" and (found := shutil.which("barnabas")):
        return found
    raise BarnabasError(
        f"This package has no binary for {system}. Run `cargo install --locked --path .` in a clone of Barnabas, "
        "and put `barnabas` in the PATH or its path in BARNABAS_BINARY. Or, as on Windows, run `barnabas dev` in the "
        "container image and put its control URL in BARNABAS_CONTROL_URL."
    )
