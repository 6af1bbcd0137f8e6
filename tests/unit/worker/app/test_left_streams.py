"""The garbage collections for streams that ended early take a bounded share of the time."""

from unittest.mock import Mock

import pytest

from balancer.worker.app import left_streams


def test_streams_share_a_collection_and_the_next_one_waits(monkeypatch):
    loop = Mock()
    monkeypatch.setattr(left_streams, "asyncio", Mock(get_running_loop=lambda: loop))
    monkeypatch.setattr(left_streams, "monotonic", lambda: 100.0)
    monkeypatch.setattr(left_streams, "thread_time", iter([3.0, 3.01]).__next__)
    collector = left_streams.Collector()
    collector.schedule()
    collector.schedule()
    [((delay_s, collect), _)] = loop.call_later.call_args_list
    assert delay_s <= 0
    collect()
    collector.schedule()
    assert loop.call_later.call_args.args[0] == pytest.approx(0.19)
