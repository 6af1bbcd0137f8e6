"""Which failed requests the balancer keeps, and within which limits."""

from base64 import b64decode

import pytest

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.wire.client_request import Header
from balancer.router.clients.failed_requests import (
    BYTES_MAX,
    CRASH,
    EXCEPTION,
    REQUESTS_MAX,
    FailedRequests,
)
from balancer.router.clients.open_requests import ClientRequest


class Balancer:
    def __init__(self):
        self.open = {}
        self.failed = FailedRequests(self.open, lambda number: f"ab-{number}@order-{number % 2}")

    def fail(self, number, payload=b"x", failure=EXCEPTION, **header):
        self.open[number] = ClientRequest(None, [], Header(**header), payload)
        self.failed.keep(number, failure, "jobs-1")
        del self.open[number]


@pytest.mark.parametrize("size_bytes", [1, 100_000, BYTES_MAX + 1])
def test_a_flood_of_exceptions_keeps_the_limits_and_displaces_no_crash(size_bytes):
    balancer, payload, numbers = Balancer(), bytes(size_bytes), range(1, 2 * REQUESTS_MAX)
    balancer.fail(0, failure=CRASH)
    for number in numbers:
        balancer.fail(number, payload)
    count = max(1, min(REQUESTS_MAX, BYTES_MAX // size_bytes))
    assert [one for one in (0, *numbers) if one in balancer.failed] == [0, *numbers[-count:]]


@pytest.mark.parametrize("header", [{"once": True}, {"route": APP_ROUTE}, {"hello": True}])
def test_a_request_that_must_not_run_again_is_not_kept(header):
    (balancer := Balancer()).fail(1, failure=CRASH, **header)
    assert balancer.failed.piece("ab-1", 0) is None


def test_a_caller_s_id_names_its_latest_request():
    balancer = Balancer()
    balancer.fail(3, b"later")
    balancer.fail(1, b"earlier", CRASH)
    found = balancer.failed.piece("order-1", 2)
    assert (found["request"], b64decode(found["piece"])) == ("ab-3@order-1", b"ter")


def test_a_held_request_is_given_out_only_after_a_failure_before_its_release():
    failed = Balancer().failed
    for number in range(REQUESTS_MAX + 1):
        failed.hold(number, ClientRequest(None, [], Header(), b"x"))
    failed.release(1)
    for number in 0, 1, 2:
        failed.keep(number, CRASH, "jobs-1")
    assert [one for one in range(4) if one in failed] == [2]
