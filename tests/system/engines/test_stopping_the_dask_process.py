"""The process that runs workers on Dask obeys ``stop`` whenever it arrives."""

import subprocess
import sys

from tests.support.machines.dask_cluster import dask_cluster
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S

# The engine leaves Dask's client open until its process exits, so it cannot run within pytest.
STOP_BEFORE_A_REPLY = """
import asyncio, os, sys
from unittest.mock import Mock

from distributed import Client

from balancer.config.cluster import Config
from balancer.config.json_and_toml import to_json
from balancer.protocol.control.channel import encode_message
from balancer.launcher.dask.engine import Engine
from balancer.launcher.dask.launcher_link import LauncherLink

on, project, turns = sys.argv[1:]
config = to_json(Config(on=on, pools=()))
settings = dict(config=config, key=os.devnull, project=project, spare=[], had_workers=True)
writer = Mock(**{"transport.get_write_buffer_size.return_value": 0})

async def main():
    commands, ask_scheduler = asyncio.StreamReader(), Client.nthreads

    async def ask_and_send_stop(client):
        reply = await ask_scheduler(client)
        commands.feed_data(encode_message({"op": "stop"}))
        for _ in range(int(turns)):
            await asyncio.sleep(0)
        return reply

    Client.nthreads = ask_and_send_stop
    await Engine(LauncherLink(commands, writer), settings).run()
    print("stopped", flush=True)
    os._exit(0)

asyncio.run(main())
"""


def test_a_stop_is_obeyed_if_it_arrives_together_with_a_reply_of_the_scheduler(tmp_path):
    """A cancellation that comes just before a result is easily lost. So the stop is sent 0 to 2
    turns of the event loop before the reply."""
    with dask_cluster(tmp_path) as dask:
        for turns in "012":
            command = [sys.executable, "-c", STOP_BEFORE_A_REPLY, dask.on, tmp_path, turns]
            assert subprocess.check_output(command, cwd=PROJECT, timeout=PATIENCE_S) == b"stopped\n"
