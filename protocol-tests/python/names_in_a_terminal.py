"""Runs a command with a pseudo-terminal as its output, and prints what the terminal gets.

Usage: names_in_a_terminal.py BOOTSTRAP COMMAND...
"""

import contextlib
import os
import subprocess
import sys

master, slave = os.openpty()
with subprocess.Popen(sys.argv[2:], stdin=subprocess.DEVNULL, stdout=slave, stderr=slave):
    os.close(slave)
    # Linux reports the end of the other side as an error.
    with contextlib.suppress(OSError):
        while data := os.read(master, 4096):
            sys.stdout.buffer.write(data)
