"""The process of a web server: get its socket and its configuration from the launcher, and serve.

The launcher binds the address and keeps it. While this process starts, or is replaced after its
death, the kernel queues new connections.
"""

import argparse
import asyncio
import json
import signal
import socket
from collections.abc import Callable, Coroutine
from typing import Any

from balancer.control.channel import Message, encode_message
from balancer.process.parent_death import attach_to_launcher
from balancer.text.command_name import how_to_install
from balancer.web.access import Access
from balancer.web.address import Address, known_hosts, receive_listener

EXIT_CANNOT_SERVE = 3

Serve = Callable[[Message, Access, socket.socket, socket.socket], Coroutine[Any, Any, None]]
"""Serves requests. It takes the configuration, the rules for access, the listening socket and
the launcher's socket."""


def run(module: str, flag: str, load: Callable[[], Serve]) -> int:
    """Run the server until it ends; return the exit code.

    ``load`` imports the server. Only then are its packages needed, so that a missing one can be
    reported in one line instead of a traceback. ``flag`` is the option that sets the address.
    """
    parser = argparse.ArgumentParser(prog=f"python -m {module}")
    arguments = attach_to_launcher(parser)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the launcher handles Ctrl-C
    launcher = socket.socket(fileno=arguments.launcher_fd)
    listener = receive_listener(launcher)
    configuration = json.loads(_first_line(launcher))
    hosts = known_hosts(Address(*listener.getsockname()[:2]), configuration["hosts"])
    try:
        serve, access = load(), Access(configuration, hosts, launcher)
    except ModuleNotFoundError as error:
        text = f"{flag} needs {error.name}: {how_to_install(str(error.name))}"
    except ValueError as error:
        text = str(error)
    else:
        launcher.sendall(encode_message({"op": "serving"}))
        asyncio.run(serve(configuration, access, listener, launcher))
        return 0
    launcher.sendall(encode_message({"op": "cannot_serve", "error": text}))
    return EXIT_CANNOT_SERVE


def _first_line(launcher: socket.socket) -> bytes:
    """Read one byte at a time, because later messages are for the server."""
    line = b""
    while not line.endswith(b"\n"):
        byte = launcher.recv(1)
        if not byte:
            raise SystemExit("the launcher is gone")
        line += byte
    return line
