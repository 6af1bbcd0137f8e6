"""The routes that a worker is told with a batch."""

from contextlib import closing

from balancer.protocol.wire.size_limits import ROUTE_CHARACTERS_MAX
from balancer.protocol.wire.worker_messages import decode_batch
from balancer.router.core.actions import Forward, ForwardBatch
from tests.support.fakes.worker_peers import peer
from tests.unit.router.transport_loop import WORKER, Loop


def test_each_task_of_a_batch_has_its_own_route_unless_that_is_too_long():
    longest = "r" * ROUTE_CHARACTERS_MAX
    headers = [{"route": "crop"}, {}, {"route": longest}, {"route": longest + "r"}]
    with closing(Loop()) as loop, peer() as worker:
        loop.connect(worker.address, is_ours=True)
        requests = [loop.request("x", **header) for header in headers]
        tries = tuple(Forward(WORKER, request, 1, 2.5, 1_000.25) for request in requests)
        loop.perform(ForwardBatch(WORKER, tries))
        routes = [task.route for task in decode_batch(worker.receive())]
    assert routes == ["crop", None, longest, None]
