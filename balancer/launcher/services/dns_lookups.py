"""Report the addresses of names to the launcher, which starts this module as a process.

The system's resolver may block for many seconds, so each name has a thread of its own.
"""

import argparse
import json
import socket
import threading
from collections.abc import Callable, Iterable

from balancer.control.channel import Message, encode_message
from balancer.launcher.services.dns_answers import KnownAddresses
from balancer.process import parent_death

INTERVAL_S = 1.0


def look_up(name: str) -> Message:
    """Return the tcp addresses of ``dns://NAME:PORT``, or the error."""
    host, _, port = name.removeprefix("dns://").rpartition(":")
    try:
        records = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        return {"error": getattr(error, "strerror", None) or str(error)}
    # A worker with addresses of both kinds must not count as two.
    hosts = {str(address[0]) for family, *_, address in records if family == socket.AF_INET}
    hosts = hosts or {f"[{address[0]}]" for *_, address in records}
    return {"addresses": [f"tcp://{one}:{port}" for one in sorted(hosts)]}


def follow(
    name: str, found: Iterable[str], must_stop: threading.Event, report: Callable[[Message], None]
) -> None:
    """Report the first result of the name, and each that differs from the one before. ``found``
    has the addresses that an earlier process has reported."""
    previous, known = None, KnownAddresses(found)
    while not must_stop.is_set():
        result = look_up(name)
        if "addresses" in result:
            result = {"addresses": known.update(result["addresses"])}
        if result != previous:
            report({"op": "result", "name": name, **result})
        previous = result
        must_stop.wait(INTERVAL_S)


def serve(launcher: socket.socket) -> None:
    """Follow the names of the launcher's latest message, until it closes the socket."""
    lock = threading.Lock()
    stops: dict[str, threading.Event] = {}

    def report(message: Message) -> None:
        with lock:
            launcher.sendall(encode_message(message))

    for line in launcher.makefile("rb"):
        if (message := json.loads(line))["op"] == "pulse":
            report(message)
            continue
        names = message["names"]
        for name in stops.keys() - names:
            stops.pop(name).set()
        for name in names.keys() - stops.keys():
            stops[name] = threading.Event()
            arguments = (name, names[name], stops[name], report)
            threading.Thread(target=follow, args=arguments, daemon=True).start()


def main() -> None:
    parser = argparse.ArgumentParser()
    arguments = parent_death.attach_to_launcher(parser)
    serve(socket.socket(fileno=arguments.launcher_fd))


if __name__ == "__main__":
    main()
