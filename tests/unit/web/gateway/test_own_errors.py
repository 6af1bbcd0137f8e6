"""The gateway reports the counts of its own errors to the launcher."""

import asyncio
from collections import Counter
from unittest.mock import AsyncMock, Mock

import pytest

from balancer.web.gateway import own_errors


def test_counts_are_sent_until_the_launcher_has_taken_them(monkeypatch):
    sent = []

    def fail_once(message):
        sent.append(dict(message["counts"]))
        return len(sent) > 1

    three_intervals = AsyncMock(side_effect=[None, None, None, EOFError])
    monkeypatch.setattr(own_errors, "asyncio", Mock(sleep=three_intervals))
    monkeypatch.setattr(own_errors, "_unreported", Counter())
    for status in (404, 413, 404):
        own_errors.count(status)
    with pytest.raises(EOFError):
        asyncio.run(own_errors.report(Mock(send=fail_once)))
    assert sent == [{"404": 2, "413": 1}] * 2
