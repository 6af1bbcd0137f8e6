"""The limits for frames follow ``max_body``, but always leave room for the headers."""

from balancer.protocol.wire import size_limits
from balancer.protocol.wire.size_limits import BATCH_ENTRY_BYTES_MAX, BATCH_MAX, HEADER_BYTES_MAX


def test_a_frame_may_be_twice_as_large_as_max_body():
    assert size_limits.balancer_frame_bytes_max(10**9) == 2 * 10**9
    assert size_limits.worker_frame_bytes_max(10_000_000) == 20_000_000


def test_the_largest_headers_fit_however_small_max_body_is():
    assert size_limits.balancer_frame_bytes_max(1) >= HEADER_BYTES_MAX
    assert size_limits.worker_frame_bytes_max(1) >= size_limits.batch_header_bytes_max(BATCH_MAX)


def test_each_request_of_a_batch_adds_room_to_its_header():
    assert size_limits.batch_header_bytes_max(3) == HEADER_BYTES_MAX + 3 * BATCH_ENTRY_BYTES_MAX
