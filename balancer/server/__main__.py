"""Run the balancer process, as the launcher starts it: ``python -m balancer.server``."""

import gc
import signal
import sys
from typing import cast

from balancer.config.cluster import from_json
from balancer.control.balancer_protocol import Configure
from balancer.control.channel import read_first_message
from balancer.net.listener import CannotBind
from balancer.process.memory_allocator import keep_freed_memory
from balancer.process.parent_death import attach_to_launcher
from balancer.server.loop import LauncherGone, Server

EXIT_CANNOT_BIND = 3


def main() -> int:
    launcher = attach_to_launcher()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the launcher handles Ctrl-C
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the launcher also stops the balancer
    start = cast(Configure, read_first_message(launcher))  # mypy has checked its sender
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


if __name__ == "__main__":
    sys.exit(main())
