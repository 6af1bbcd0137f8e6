"""The supervisor of a remote worker follows a kill order."""

from types import SimpleNamespace

import pytest

from balancer.launcher.remote.supervisor import Supervisor


@pytest.mark.parametrize(("sender", "unwinds"), [(b"ordered", True), (b"next", False)])
def test_a_kill_order_unwinds_only_a_request_of_its_own_link(sender, unwinds):
    ends = []
    worker = SimpleNamespace(
        request=SimpleNamespace(sender=b"ordered"),
        containment=SimpleNamespace(end=lambda may_unwind: ends.append(may_unwind)),
    )
    options = SimpleNamespace(name="one", memory_limit=None)
    supervisor = Supervisor(options, [], "", None)
    supervisor._worker = worker
    supervisor.on_kill_order(b"ordered", may_unwind=True)
    worker.request.sender = sender
    supervisor._end_if_given_up(worker)
    supervisor.loop.close()
    assert ends == [unwinds]
