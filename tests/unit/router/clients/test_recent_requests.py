"""What the balancer keeps of requests for its log."""

import pytest

from balancer.protocol.wire.client_request import encode_payload
from balancer.router.clients.recent_requests import ENDED_KEPT, RecentRequests


def test_open_requests_and_the_latest_ended_ones_are_kept():
    recent, last = RecentRequests({1: "open"}), 3 * ENDED_KEPT
    for request in range(1, last + 1):
        recent.keep(request, "id", b"")
    found = map(recent.name_suffix, (1, 2, last - ENDED_KEPT + 1))
    assert [*found] == ["@id", "", "@id"]


@pytest.mark.parametrize(
    ("path", "shown"), [(b"/a%20b", "PUT /a%20b"), (b"/" + b"a" * 999, "PUT /" + "a" * 231)]
)
def test_the_path_of_an_http_request_is_shown_without_its_query(path, shown):
    recent = RecentRequests({})
    recent.keep(1, None, encode_payload({"method": "PUT", "raw_path": path, "query_string": b"a"}))
    recent.keep(2, None, encode_payload("GET /"))
    assert [*map(recent.method_and_path, (1, 2, 3))] == [shown, "", ""]
