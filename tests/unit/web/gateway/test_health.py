"""What the gateway answers to the probes /healthz and /readyz."""

import asyncio
from unittest.mock import Mock

import pytest

from balancer.protocol.control.queries import NotRunning
from balancer.web.gateway import health
from balancer.web.gateway.health import Health


def status(state):
    workers = [{"state": state, "pool": "a"}]
    return {"cluster": {"draining": False}, "totals": {"open": 0}, "pools": [], "workers": workers}


async def probe(probes, path):
    response = await probes.response(path)
    return response.status, response.body


@pytest.mark.parametrize(
    ("answer", "is_draining", "expected"),
    [
        (status("idle"), False, (200, b"ok\n")),
        (status("idle"), True, (503, b"the cluster is stopping\n")),
        (status("down"), False, (503, b"no worker is in rotation\n")),
        (NotRunning, False, (503, b"the cluster does not answer\n")),
    ],
)
def test_only_readyz_depends_on_the_cluster(monkeypatch, answer, is_draining, expected):
    monkeypatch.setattr(health, "ask", Mock(side_effect=[answer]))
    probes = Health("blue", Mock(is_draining=is_draining))
    assert asyncio.run(probe(probes, "/healthz")) == (200, b"ok\n")
    assert asyncio.run(probe(probes, "/readyz")) == expected


def test_the_launchers_answer_is_reused_for_a_short_time(monkeypatch):
    clock = Mock(return_value=1000.0)
    monkeypatch.setattr(health, "monotonic", clock)
    monkeypatch.setattr(health, "ask", Mock(side_effect=[status("idle"), status("down")]))

    async def ask_three_times():
        probes = Health("blue", Mock(is_draining=False))
        found = [await probe(probes, "/readyz") for _ in range(2)]
        clock.return_value += 2 * health.STATUS_AGE_MAX_S
        return [*found, await probe(probes, "/readyz")]

    assert [code for code, _ in asyncio.run(ask_three_times())] == [200, 200, 503]
