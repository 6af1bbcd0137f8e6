"""Integrate with systemd: report the service's state, take over the sockets of socket activation,
and give log lines their priority in the journal.
"""

import os
import socket
from contextlib import suppress

PRIORITIES = {"error": "<3>", "warning": "<4>"}
"""For each log level, the line prefix that sets the priority in the journal (sd-daemon(3)). Lines
without a prefix get the unit's default priority, which is info.
"""
_FIRST_PASSED_DESCRIPTOR = 3


def notify(state: str, address: str | None = None) -> None:
    """Send a state such as ``READY=1`` (sd_notify(3)), by default to ``$NOTIFY_SOCKET``. Ignore a
    failure to do so."""
    address = os.environ.get("NOTIFY_SOCKET", "") if address is None else address
    if not address:
        return
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.settimeout(1.0)
        # gVisor never reports a datagram socket as writable before it is connected.
        sender.connect("\0" + address[1:] if address.startswith("@") else address)
        sender.send(state.encode())


def take_sockets() -> list[socket.socket]:
    """Return the sockets that a systemd socket unit has passed to this process (sd_listen_fds(3)).

    Child processes will inherit neither the sockets nor the ``LISTEN_*`` variables. Raise OSError
    if a passed descriptor is not a socket.
    """
    if os.environ.get("LISTEN_PID") != str(os.getpid()):
        return []
    _, count, _ = (os.environ.pop(f"LISTEN_{name}", "") for name in ("PID", "FDS", "FDNAMES"))
    numbers = range(int(count) if count.isdecimal() else 0)
    sockets = [socket.socket(fileno=_FIRST_PASSED_DESCRIPTOR + number) for number in numbers]
    for passed in sockets:
        passed.set_inheritable(False)
    return sockets


def is_journal(descriptor: int = 2) -> bool:
    """Return True if what is written to this descriptor goes to the journal (systemd.exec(5))."""
    with suppress(OSError):
        file = os.fstat(descriptor)
        return os.environ.get("JOURNAL_STREAM") == f"{file.st_dev}:{file.st_ino}"
    return False


def with_priority(lines: str, level: str) -> str:
    """Put the priority prefix of ``level`` before each line. The journal reads and removes it."""
    prefix = PRIORITIES.get(level, "")
    return "".join(f"{prefix}{line}\n" for line in lines.removesuffix("\n").split("\n"))


def split_priority(line: str) -> tuple[str, str]:
    """Remove the prefix that ``with_priority`` adds. Return the rest of the line and its log
    level.
    """
    for level, prefix in PRIORITIES.items():
        if line.startswith(prefix):
            return line.removeprefix(prefix), level
    return line, "info"
