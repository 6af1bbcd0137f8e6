"""Run the Dask engine, as the launcher starts it."""

import argparse
import asyncio
import logging
import os
import socket
import warnings

from balancer.dask_engine.engine import Engine
from balancer.dask_engine.launcher_link import LauncherLink
from balancer.process.parent_death import attach_to_launcher


async def _run(connection: socket.socket) -> None:
    launcher = await LauncherLink.open(connection)
    await Engine(launcher, await launcher.read_settings()).run()
    await launcher.close()
    os._exit(0)  # Dask would wait for a scheduler that may be gone


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m balancer.dask_engine")
    arguments = attach_to_launcher(parser)
    # The engine reports lost connections itself, and sends nothing that needs equal versions.
    logging.disable(logging.ERROR)
    warnings.filterwarnings("ignore", "Mismatched versions")
    asyncio.run(_run(socket.socket(fileno=arguments.launcher_fd)))


if __name__ == "__main__":
    main()
