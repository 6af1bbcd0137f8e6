"""``current()`` looks the same to a handler, whether or not its worker runs several requests."""

import pickle
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from math import inf

from balancer.worker.current_request import (
    Current,
    current_id,
    current_request,
    own_request,
    owned_by,
)

PLAIN = Current("r1", attempt=2, deadline=3.0)
OWNED = owned_by(threading.Lock(), PLAIN)


def test_it_is_printed_under_its_public_name():
    assert repr(OWNED) == repr(PLAIN)


def test_it_can_be_pickled_although_its_owner_cannot():
    copy = pickle.loads(pickle.dumps(OWNED))  # noqa: S301
    assert (type(copy), copy) == (Current, PLAIN)


def test_a_call_from_a_thread_of_a_pool_is_made_for_the_running_request(monkeypatch):
    """On a free-threaded Python, the thread inherits the context of the first request."""

    def handle(name):
        described = partial(Current, name, 1, inf)
        monkeypatch.setattr(current_request, "make_current", described)
        own_request.set(described)
        return threads.submit(current_id).result()

    with ThreadPoolExecutor(1) as threads:
        assert [copy_context().run(handle, name) for name in "ab"] == ["a", "b"]
