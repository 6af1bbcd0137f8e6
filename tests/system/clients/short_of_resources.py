"""Programs whose client meets a shortage after it has worked. Each runs in a process of its own."""

import asyncio
import os
import resource
import sys
import threading
from contextlib import suppress

import pytest

from balancer import AsyncClient, Client

PATIENCE_S = 60


def outlast_shortage(send, free=0):
    """Leave only ``free`` descriptors. A brief call must name the cause, and a patient call must be
    answered after the shortage."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
    taken = []
    with suppress(OSError):
        while True:
            taken.append(os.open(os.devnull, os.O_RDONLY))
    for _ in range(free):
        os.close(taken.pop())
    reply = send(1, timeout=1.5)
    assert reply.reason == "unreachable", reply
    assert "Too many open files: close files" in reply.error, reply
    threading.Timer(0.2, lambda: [*map(os.close, taken)]).start()
    assert send(2, timeout=PATIENCE_S).body == 2


def second_loop(address):
    client = AsyncClient(address, timeout=PATIENCE_S)
    with asyncio.Runner() as first, asyncio.Runner() as second:
        first.run(client.call(0))
        outlast_shortage(lambda *a, **k: second.run(client.send(*a, **k)), free=3)
        second.run(client.close())


def fork(address):
    with Client(address, timeout=PATIENCE_S) as client:
        client.call(0)
        if os.fork() == 0:
            outlast_shortage(client.send)
        else:
            assert os.wait()[1] == 0


def later_submit(address):
    with Client(address, timeout=PATIENCE_S) as client:
        client.submit(0).result()
        for thread in threading.enumerate()[1:]:
            thread.join()
        shortage_ends = threading.Event()
        threading.Thread(target=_allow_threads, args=[shortage_ends], daemon=True).start()
        threading.stack_size(1 << 60)  # no thread can get such a stack
        with pytest.raises(RuntimeError, match="can't start new thread"):
            client.submit(1, timeout=0.1)
        shortage_ends.set()
        assert client.submit(2).result() == 2


def _allow_threads(when):
    when.wait()
    threading.Event().wait(0.2)
    threading.stack_size(0)


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
