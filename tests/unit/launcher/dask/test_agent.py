"""The agent's directory outlasts a cleaner of /tmp."""

import asyncio
import fcntl
import os
from types import SimpleNamespace

import pytest

from balancer.launcher.dask.agent import install


@pytest.mark.parametrize("folder", ["", "removed"])
def test_the_directory_for_code_and_key_is_locked_until_the_end(tmp_path, folder):
    scratch, locked = tmp_path / folder, []

    async def read():
        (directory,) = scratch.iterdir()
        descriptor = os.open(directory, os.O_DIRECTORY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)  # as systemd-tmpfiles does
        except BlockingIOError:
            locked.append(directory)
        os.close(descriptor)
        return {"op": "end"}

    worker = SimpleNamespace(
        handlers={}, plugins={}, nanny=None, ip="127.0.0.1", local_directory=str(scratch)
    )
    comm = SimpleNamespace(read=read, write=lambda _: asyncio.sleep(0), abort=lambda: None)
    asyncio.run(install("serve", worker))
    asyncio.run(worker.handlers["serve"](comm))
    assert [directory.exists() for directory in locked] == [False]
