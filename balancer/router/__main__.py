"""Run the balancer process, as the launcher starts it: ``python -m balancer.router``."""

import signal
import sys
from typing import cast

from balancer.config.json_and_toml import from_json
from balancer.protocol.control.balancer_protocol import Configure
from balancer.protocol.control.channel import read_first_message
from balancer.protocol.net.listener import CannotBind
from balancer.protocol.net.zmq_socket import enable_zero_copy
from balancer.router.loop import LauncherGone, Server
from balancer.system.process.descriptor_limit import require_descriptors
from balancer.system.process.memory_allocator import keep_freed_memory
from balancer.system.process.parent_death import attach_to_launcher

EXIT_CANNOT_BIND = 3


def main() -> int:
    launcher = attach_to_launcher()
    # The launcher decides when the balancer stops, so the balancer ignores both Ctrl-C and SIGTERM.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    # The launcher always sends ``Configure`` first. The message is not validated here, because mypy
    # has checked the code that sends it.
    start = cast(Configure, read_first_message(launcher))
    once_ids = map(bytes.fromhex, start["once_names"])
    require_descriptors()
    keep_freed_memory()
    enable_zero_copy()
    server = Server(
        from_json(start["config"]),
        launcher,
        cluster_run_id=start["life"],
        once_ids=once_ids,
        directory=start["directory"],
        client_key=start["client_key"],
    )
    try:
        server.run()
    except CannotBind:
        return EXIT_CANNOT_BIND
    except LauncherGone:
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
