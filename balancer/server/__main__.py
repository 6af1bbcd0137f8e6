"""Run the balancer process, as the launcher starts it: ``python -m balancer.server``."""

import argparse
import gc
import json
import signal
import socket
import sys

from balancer.config.cluster import from_json
from balancer.net.listener import CannotBind
from balancer.process.memory_allocator import keep_freed_memory
from balancer.process.parent_death import attach_to_launcher
from balancer.server.loop import LauncherGone, Server

EXIT_CANNOT_BIND = 3


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m balancer", description=__doc__)
    arguments = attach_to_launcher(parser)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the launcher handles Ctrl-C
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the launcher also stops the balancer
    launcher = socket.socket(fileno=arguments.launcher_fd)
    start = json.loads(_read_line(launcher))
    once_ids = map(bytes.fromhex, start["once_names"])
    keep_freed_memory()
    server = Server(
        from_json(start["config"]), launcher, cluster_run_id=start["life"], once_ids=once_ids
    )
    # These objects live as long as the process. Exclude them from garbage collection.
    gc.freeze()
    try:
        server.run()
    except CannotBind:
        return EXIT_CANNOT_BIND
    except LauncherGone:
        return 1
    return 0


def _read_line(connection: socket.socket) -> bytes:
    """Read the first line, which holds the configuration. Leave every byte after it unread."""
    line = b""
    while not line.endswith(b"\n"):
        peeked = connection.recv(1 << 16, socket.MSG_PEEK)
        if not peeked:
            raise SystemExit("the launcher is gone")
        end = peeked.find(b"\n")
        line += connection.recv(end + 1 if end >= 0 else len(peeked))
    return line


if __name__ == "__main__":
    sys.exit(main())
