"""Runs `barnabas top` in a pseudo-terminal: top_terminal.py BOOTSTRAP BINARY

The cluster has the topic `orders`, and a group whose name has the sequence that clears the screen.
"""

import fcntl
import os
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import termios
import time

BOOTSTRAP, BINARY = sys.argv[1:3]
LIMIT = 60
ENTER, LEAVE = b"\x1b[?1049h", b"\x1b[?1049l"


class Top:
    def __init__(self, *arguments, server=BOOTSTRAP, **variables):
        self.master, self.slave = os.openpty()
        self.output = b""
        self.resize(80, 24)
        self.modes = termios.tcgetattr(self.slave)
        self.process = subprocess.Popen(
            ["setsid", "--ctty", BINARY, "top", "--bootstrap-server", server, "--interval", "200ms", *arguments],
            stdin=self.slave,
            stdout=self.slave,
            stderr=self.slave,
            env={"PATH": os.environ["PATH"], "TERM": "xterm", **variables},
        )

    def resize(self, columns, rows):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def wait_until(self, description, condition):
        deadline = time.monotonic() + LIMIT
        while not condition():
            assert time.monotonic() < deadline, (description, self.output[-3000:])
            if select.select([self.master], [], [], 0.02)[0]:
                self.output += os.read(self.master, 65536)

    def screen(self):
        """The last text of each row. The program draws whole rows."""
        rows = re.findall(r"\x1b\[(\d+);1H\x1b\[\d+m(?:\x1b\[[\d;]+m)??([^\x1b]*)\x1b\[0m", self.output.decode())
        return {int(row): text for row, text in rows}

    def wait_for_row(self, pattern):
        self.wait_until(pattern, lambda: any(re.search(pattern, text) for text in self.screen().values()))

    def expect_exit(self, code):
        self.wait_until("the exit", lambda: self.process.poll() is not None)
        self.wait_until("all output", lambda: not select.select([self.master], [], [], 0.1)[0])
        assert self.process.returncode == code, (self.process.returncode, self.output[-3000:])
        assert termios.tcgetattr(self.slave) == self.modes
        for change, undo in [(ENTER, LEAVE), (b"\x1b[?25l", b"\x1b[?25h"), (b"\x1b[?7l", b"\x1b[?7h")]:
            assert self.output.rfind(undo) >= self.output.rfind(change), change


def keys_and_sizes_change_the_view():
    top = Top()
    top.wait_for_row(r"^orders +0 +\d+ +0 +0 B")
    top.wait_for_row(r"^a\\u\{1b\}\[2Jb +Empty +2 ")
    assert top.screen()[24].startswith("q quit") and max(map(len, top.screen().values())) == 80
    os.write(top.master, b"1i")
    top.wait_for_row("^__consumer_offsets")
    top.resize(40, 10)
    top.wait_until("the smaller view", lambda: top.screen()[10].startswith("q quit"))
    assert max(len(top.screen()[row]) for row in range(1, 11)) == 40
    os.write(top.master, b"q")
    top.expect_exit(0)
    assert b"\x1b[2J" not in top.output and b"\x1b[38;" in top.output


def every_exit_restores_the_terminal_while_a_request_hangs():
    with socket.create_server(("127.0.0.1", 0)) as silent, tempfile.NamedTemporaryFile("w") as properties:
        print("request.timeout.ms=600000", file=properties, flush=True)
        silent.settimeout(LIMIT)
        for end in [b"q", b"\x1b", b"\x03", signal.SIGTERM, signal.SIGINT, signal.SIGHUP]:
            top = Top("--command-config", properties.name, server=f"127.0.0.1:{silent.getsockname()[1]}")
            top.wait_for_row("^Connecting")
            with silent.accept()[0]:
                if isinstance(end, bytes):
                    os.write(top.master, end)
                    top.expect_exit(0)
                else:
                    top.process.send_signal(end)
                    top.expect_exit(128 + end)


def an_error_is_printed_on_the_normal_screen():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        top = Top(server=f"127.0.0.1:{closed.getsockname()[1]}")
        top.expect_exit(1)
    assert b"could not be established" in top.output.split(LEAVE)[-1], top.output


def plain_terminals_get_plain_output():
    top = Top(NO_COLOR="1")
    top.wait_for_row("in sync")
    os.close(top.master)
    assert top.process.wait(LIMIT) != 101 and b"\x1b[38;" not in top.output
    for top in [Top(TERM="dumb"), Top("--once")]:
        top.expect_exit(0)
        assert b"orders" in top.output and b"\x1b" not in top.output, top.output


def a_closed_pipe_is_no_failure():
    reader, writer = os.pipe()
    os.close(reader)
    for arguments in [
        ["top", "--bootstrap-server", BOOTSTRAP, "--interval", "100ms"],
        ["capacity", "--records-per-second", "1", "--record-size", "1"],
    ]:
        ended = subprocess.run([BINARY, *arguments], stdout=writer, stderr=subprocess.PIPE, timeout=LIMIT, check=False)
        assert (ended.returncode, ended.stderr) == (0, b""), ended


# A signal that the tests ignore, as under nohup, would be ignored by their children too.
for number in [signal.SIGHUP, signal.SIGINT]:
    signal.signal(number, signal.SIG_DFL)
keys_and_sizes_change_the_view()
every_exit_restores_the_terminal_while_a_request_hangs()
an_error_is_printed_on_the_normal_screen()
plain_terminals_get_plain_output()
a_closed_pipe_is_no_failure()
