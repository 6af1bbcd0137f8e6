"""The response of an application, as the balancer reads it."""

import pytest

from balancer.wire.encoding import unpack
from balancer.wire.http_messages import status_of
from balancer.wire.worker_messages import encode_value


@pytest.mark.parametrize("status", [200, 255, 256, 404, 999])
def test_the_balancer_reads_the_status_of_a_packed_response(status):
    [packed] = encode_value([status, [], b""])
    assert status_of(packed) == unpack(packed)[0] == status
