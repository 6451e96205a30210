"""The shell in a terminal: what keys do, what it remembers, and how it leaves the terminal."""

import fcntl
import os
import pty
import signal
import struct
import termios

import pytest

from harness import zk
from harness.shells import our_shell

PROMPT = "(CONNECTED) "
UP, LEFT, HOME, RUBOUT = "\x1b[A", "\x1b[D", "\x1b[H", "\x7f"


class Terminal:
    """Our shell as the program that a terminal runs."""

    def __init__(self, server, home, term="xterm"):
        # A terminal that stays ours when the shell has ended, to see how it was left.
        self.master, self.slave = pty.openpty()
        self.resize(24, 80)
        self.mode = termios.tcgetattr(self.slave)
        self.pid = os.fork()
        if self.pid == 0:
            zk.die_with_parent()
            self._take()
            os.environ.update(TERM=term, HOME=str(home))
            os.execv(our_shell()[0], [*our_shell(), "-server", server.address])
        os.set_blocking(self.master, False)
        self.seen = ""

    def _take(self):
        os.setsid()
        fcntl.ioctl(self.slave, termios.TIOCSCTTY, 0)
        for stream in range(3):
            os.dup2(self.slave, stream)

    def resize(self, rows, columns):
        size = struct.pack("HHHH", rows, columns, 0, 0)
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, size)

    def until(self, text):
        """What the terminal gets up to a text; the next call begins behind it."""

        def found():
            try:
                self.seen += os.read(self.master, 1 << 16).decode(errors="replace")
            except BlockingIOError:
                pass
            return text in self.seen

        try:
            zk.wait_for(repr(text), found, deadline=15.0)
        except AssertionError as e:
            raise AssertionError(f"{e}; there is {self.seen!r}") from None
        before, _, self.seen = self.seen.partition(text)
        return before

    def type(self, keys):
        os.write(self.master, keys.encode())

    def run(self, line):
        """Types a line once there is a prompt; gives what is printed up to the next one."""
        self.type(f"{line}\r")
        self.until("\n")
        return self.until(PROMPT)

    def exit_code(self):
        """Waits for the end."""
        _, status = zk.wait_for("the shell's end", lambda: self._ended())
        return os.waitstatus_to_exitcode(status)

    def _ended(self):
        ended = os.waitpid(self.pid, os.WNOHANG)
        return ended if ended[0] else None

    def is_as_before(self):
        return termios.tcgetattr(self.slave) == self.mode


@pytest.fixture
def server(lab):
    return lab.server(zk.OURS).start()


@pytest.fixture
def shell(server, tmp_path):
    def begin(**options):
        terminal = Terminal(server, tmp_path, **options)
        terminal.until(PROMPT)
        return terminal

    return begin


def test_a_line_is_edited(shell):
    terminal = shell()
    assert "[zookeeper]" in terminal.run(f"s /x{RUBOUT}{HOME}l")
    assert "[zookeeper]" in terminal.run(f"lx /{LEFT}{LEFT}{RUBOUT}s")
    assert "Created /grüße" in terminal.run("create /grüßen\x7f '好 b'")
    assert "好 b" in terminal.run("get /grüße")
    assert "[grüße, zookeeper]" in terminal.run("\x12/x\x07\x12ls /\x05")
    # A line that is given up is not run.
    terminal.type("create /no\x03")
    terminal.until("\n")
    terminal.until(PROMPT)
    assert "[grüße, zookeeper]" in terminal.run("ls /")


def test_tab_completes(shell):
    terminal = shell()
    assert "Created /a b" in terminal.run("cr\t'/a b'")
    assert "Created /a c" in terminal.run("create '/a c' data")
    assert "data" in terminal.run("get /a\tc\t")
    terminal.type("ls /zoo\t\t\t")
    terminal.until("config  quota\r\n")
    terminal.until(PROMPT)
    assert "[]" in terminal.run("q\t")


def test_what_is_pasted_runs_when_enter_is_pressed(shell):
    terminal = shell()
    terminal.type("\x1b[200~create /a\ncreate /b\t\n\x1b[201~")
    terminal.until("/b^I")
    said = terminal.run("")
    assert "Created /a" in said + terminal.until(PROMPT)
    assert "[a, b, zookeeper]" in terminal.run("ls /")


def test_an_event_leaves_the_line_whole(server, shell):
    terminal, other = shell(), shell()
    terminal.run("addWatch /")
    terminal.type("ls /zoo")
    terminal.until("ls /zoo")
    other.run("create /a")
    terminal.until("type:NodeCreated path:/a")
    terminal.until("ls /zoo")
    assert "[config, quota]" in terminal.run("keeper")


def test_data_command_no_terminal(shell):
    terminal = shell()
    terminal.run("\x1b[200~create /a x\x1b[31my\x1b[201~")
    assert r"x\u{1b}[31my" in terminal.run("get /a")


def test_the_history_outlives_the_shell_but_has_no_passwords(shell, tmp_path):
    terminal = shell()
    terminal.run("ls /zookeeper")
    terminal.run("addauth digest u:secret")
    assert "digest: u" in terminal.run(f"whoami{UP}{UP}{UP}x\x15whoami")
    terminal.type("quit\r")
    assert terminal.exit_code() == 0
    assert "[config, quota]" in shell().run(f"{UP}{UP}{UP}")
    assert "secret" not in (tmp_path / ".zkCli_history").read_text()


@pytest.mark.parametrize(
    ("end", "code"),
    [("quit\r", 0), ("\x04", 0), ("\x03", 0), (signal.SIGTERM, 143), (signal.SIGINT, 130)],
    ids=["quit", "ctrl-d", "ctrl-c", "SIGTERM", "SIGINT"],
)
def test_the_terminal_is_left_as_it_was(shell, end, code):
    terminal = shell()
    zk.wait_for("a terminal without echo", lambda: not terminal.is_as_before())
    if isinstance(end, str):
        terminal.type(end)
    else:
        os.kill(terminal.pid, end)
    assert terminal.exit_code() == code
    assert terminal.is_as_before()
    terminal.until("\x1b[?2004l")


def test_a_dumb_terminal_gets_plain_text(shell):
    terminal = shell(term="dumb")
    assert terminal.is_as_before()
    assert "\x1b" not in terminal.run("ls /")
