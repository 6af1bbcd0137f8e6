"""A debugger has no input in a worker, so the error says how to debug the handler."""

import pytest

from balancer import Cluster, HandlerError
from tests.system.handlers.breakpoints import Stops


@pytest.fixture
def cluster(monkeypatch):
    """A new worker for each test: once pdb has quit, Python 3.15 skips further breakpoints."""
    monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
    with Cluster(Stops, workers=1) as cluster:
        yield cluster


@pytest.mark.parametrize("route", ["plain", "by_pdb", "awaited", "streamed"])
def test_the_error_and_its_traceback_say_how_to_debug(cluster, route):
    with pytest.raises(HandlerError) as raised:
        cluster.call(1, route=route)
    assert "workers=0" in str(raised.value).splitlines()[0]
    assert "workers=0" in raised.value.traceback


def test_the_handlers_own_exit_is_not_taken_for_the_debuggers(cluster):
    with pytest.raises(HandlerError, match="SystemExit: 1"):
        cluster.call(1, route="exits")
