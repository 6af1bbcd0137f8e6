"""The launcher's helper process for Dask."""

import socket
from contextlib import closing
from select import select
from unittest.mock import Mock

from balancer.config.cluster import Config
from balancer.launcher import supervised_process
from balancer.launcher.services.dask_process import DaskProcess
from balancer.system.process.event_loop import Loop
from tests.support.pings import assert_that_it_answers_pings


def test_pings_are_answered_while_the_dask_scheduler_is_silent(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(supervised_process, "PING_INTERVAL_S", 0.2)
    with closing(Loop()) as loop, socket.create_server(("127.0.0.1", 0)) as scheduler:
        config = Config(on=f"dask://127.0.0.1:{scheduler.getsockname()[1]}")
        context = Mock(loop=loop, config=config, worker_key="key", project_path=".")
        process = DaskProcess(context, Mock(), Mock())
        process._had_workers = True  # else a silent scheduler ends the cluster
        assert_that_it_answers_pings(process, loop, lambda: select([scheduler], [], [], 0)[0])
