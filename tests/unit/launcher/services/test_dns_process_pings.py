"""The launcher's helper process that looks up DNS names."""

from contextlib import closing
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.launcher import supervised_process
from balancer.launcher.services.dns_process import DnsProcess
from balancer.system.process.event_loop import Loop
from tests.support.pings import assert_that_it_answers_pings
from tests.support.waiting import NEVER_S


@pytest.mark.slow
def test_pings_are_answered_while_a_dns_look_up_hangs(tmp_path, monkeypatch):
    begun = tmp_path / "begun"
    (tmp_path / "sitecustomize.py").write_text(
        "import socket, time\n"
        f"socket.getaddrinfo = lambda *_, **__: (open({str(begun)!r}, 'w'), time.sleep({NEVER_S}))"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(supervised_process, "PING_INTERVAL_S", 0.2)
    with closing(Loop()) as loop:
        endpoints = Mock(dns_names=["dns://localhost:1"], found={})
        process = DnsProcess(Mock(loop=loop, config=Config(), endpoints=endpoints), Mock())
        assert_that_it_answers_pings(process, loop, begun.exists)
