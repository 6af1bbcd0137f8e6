"""Run the Dask engine, as the launcher starts it."""

import argparse
import asyncio
import logging
import os
import socket
import warnings

from balancer.dask_engine.engine import Engine
from balancer.dask_engine.launcher_link import LauncherLink
from balancer.parent_death import die_with_parent


async def _run(connection: socket.socket) -> None:
    launcher = await LauncherLink.open(connection)
    await Engine(launcher, await launcher.receive()).run()
    await launcher.close()
    os._exit(0)  # Dask would wait for a scheduler that may be gone


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m balancer.dask_engine")
    parser.add_argument("--launcher-fd", type=int, required=True)
    parser.add_argument("--launcher-pid", type=int, required=True)
    arguments = parser.parse_args()
    die_with_parent(arguments.launcher_pid)
    # The engine reports lost connections itself, and sends nothing that needs equal versions.
    logging.disable(logging.ERROR)
    warnings.filterwarnings("ignore", "Mismatched versions")
    asyncio.run(_run(socket.socket(fileno=arguments.launcher_fd)))


if __name__ == "__main__":
    main()
