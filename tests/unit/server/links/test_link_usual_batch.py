"""The quick way to encode a batch gives a worker the same tasks as the general way."""

from random import Random

from balancer.core.actions import Forward
from balancer.server.clients.open_requests import ClientRequest
from balancer.wire.client_request import Header
from balancer.wire.worker_messages import decode_batch, encode_batch
from tests.unit.server.links.linking import WORKER


def draw_row(dice, raw):
    """Return an attempt, its id and its request. A few of them make a batch unusual."""
    is_declined, has_route, differs_in_raw = (dice.random() < 0.05 for _ in range(3))
    attempt = Forward(
        WORKER,
        request=dice.randrange(10**6),
        attempt=dice.randint(1, 9),
        remaining_s=dice.choice([0.0, 0.0004, dice.uniform(0, 10**5)]),
        expires_at=dice.uniform(0, 10**7),
        declined=int(is_declined),
        is_until_deadline=dice.random() < 0.5,
    )
    header = Header(route="resize" if has_route else None, raw=raw != differs_in_raw)
    payload = dice.randbytes(dice.randint(1, 20))
    return attempt, f"r{attempt.request}", ClientRequest(None, b"", header, payload)


def test_both_ways_decode_to_the_same_tasks(dial, worker):
    dice, compared = Random(0), 0
    ours, foreign = dial(worker.address, is_ours=True), dial(worker.address)
    for _ in range(500):
        link = ours if dice.random() < 0.9 else foreign
        link.fitting.takes_all = link.fitting.reads_raw = dice.random() < 0.9
        link.keeps_empty, raw = dice.choices([False, True], k=2)
        rows = [draw_row(dice, raw) for _ in range(dice.randint(2, 6))]
        if quick := link.encode_usual_batch(*zip(*rows, strict=True)):
            general = encode_batch([link.task_for(*row, None) for row in rows])
            assert decode_batch(quick) == decode_batch(general)
            compared += 1
    assert 100 < compared < 400
