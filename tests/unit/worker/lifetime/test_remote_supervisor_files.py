"""The files that a worker with ``--key`` shares with its supervisor."""

import math
from contextlib import closing
from pathlib import Path

from balancer.protocol.net.keys.socket_paths import socket_path
from balancer.protocol.wire.zmtp.kill_order import TOKEN_BYTES
from balancer.worker.lifetime.remote_supervisor_files import SharedRequest, has_sockets


def test_each_side_reads_what_the_other_has_written(tmp_path):
    with closing(SharedRequest(tmp_path)) as supervisor, closing(SharedRequest(tmp_path)) as worker:
        worker.deadline, worker.sender = 12.5, b"peer"
        supervisor.test_result = "t1 SyntaxError"
        assert supervisor.deadline == 12.5
        assert supervisor.sender == b"peer".ljust(TOKEN_BYTES, b"\0")
        assert worker.test_result == "t1 SyntaxError"
        worker.clear()
        assert (supervisor.deadline, supervisor.sender) == (math.inf, bytes(TOKEN_BYTES))


def test_removed_sockets_are_noticed(tmp_path):
    SharedRequest(tmp_path).close()
    assert not has_sockets(tmp_path)
    assert not has_sockets(tmp_path / "removed")
    Path(socket_path(tmp_path, b"secret")).touch()
    assert has_sockets(tmp_path)
