"""``current()`` looks the same to a handler, whether or not its worker runs several requests."""

import pickle
import threading

from balancer.worker.current_request import Current, owned_by

PLAIN = Current("r1", attempt=2, deadline=3.0)
OWNED = owned_by(threading.Lock(), PLAIN)


def test_it_is_printed_under_its_public_name():
    assert repr(OWNED) == repr(PLAIN)


def test_it_can_be_pickled_although_its_owner_cannot():
    copy = pickle.loads(pickle.dumps(OWNED))  # noqa: S301
    assert (type(copy), copy) == (Current, PLAIN)
