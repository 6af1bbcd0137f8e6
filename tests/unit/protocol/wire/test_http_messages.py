"""The path of a packed HTTP request and the status of a response are read without decoding."""

import msgpack
import pytest

from balancer.protocol.wire.http_messages import method_and_path_of, status_of


@pytest.mark.parametrize("path", ["/items", "/" + "a" * 300], ids=len)
def test_the_method_and_the_path_are_read_without_the_query(path):
    request = {"method": "GET", "raw_path": path.encode(), "query_string": b"secret=1"}
    assert method_and_path_of(msgpack.packb(request)) == f"GET {path}"


@pytest.mark.parametrize("status", [200, 204, 404, 503])
@pytest.mark.parametrize("more", [[], ["Text", True]])
def test_the_status_of_a_response_is_read(status, more):
    assert status_of(msgpack.packb([status, [], b"body", *more])) == status


@pytest.mark.parametrize("value", [None, b"a later chunk", [404, 404], {"method": "GET"}])
def test_another_value_has_no_path_and_the_status_200(value):
    packed = msgpack.packb(value)
    assert (method_and_path_of(packed), status_of(packed)) == ("", 200)
