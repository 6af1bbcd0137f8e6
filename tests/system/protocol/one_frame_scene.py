"""The demo's scene, played by three workers that read one frame."""

import os
import signal
from contextlib import ExitStack

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import wait_until

WORDS = ("hello", "world", "again")


def one_frame_pool(name, *addresses):
    return f'[[pool]]\nname = "{name}"\nendpoints = {[*addresses]}\n'


def play_scene(command, folder):
    """``command`` starts a worker, once an address and the worker's word are added to it."""
    addresses = {word: free_address() for word in WORDS}
    config, held = folder / "cluster.toml", folder / "held"
    config.write_text("".join(one_frame_pool(*pair) for pair in addresses.items()))
    with ExitStack() as stack:
        for word, address in addresses.items():
            stack.enter_context(running([*command, address, word]))
        cluster = stack.enter_context(LaunchedCluster("--config", str(config), *LONG_TIMEOUTS))
        client = stack.enter_context(asker(cluster.address))
        cluster.wait_for_workers(3)

        for attempts, word in enumerate(WORDS, 1):
            reply = client.ask(word)
            assert (reply.status, reply.body) == (200, word.upper())
            assert reply.fields["attempts"] == attempts
        reply = client.ask("other")
        assert (reply.status, reply.reason) == (503, "exhausted")
        assert reply.tried == [(f"{word}-1", "empty") for word in WORDS]

        asked = client.send({"hold": str(held)})
        wait_until(lambda: held.exists() and held.read_text().endswith("\n"))
        os.kill(int(held.read_text()), signal.SIGKILL)
        reply = client.reply(asked)
        assert (reply.body, reply.worker) == ("taken over", "world-1")
        assert reply.tried == [("hello-1", "died")]

        stack.enter_context(running([*command, addresses["hello"], "hello"]))
        cluster.wait_for_workers(3)
        assert client.ask("hello").body == "HELLO"
        assert "header" not in cluster.log()
