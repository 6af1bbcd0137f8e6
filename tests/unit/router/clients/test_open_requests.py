"""The digest by which the id of a ``once`` request is remembered."""

from balancer.protocol.wire.client_request import Header
from balancer.router.clients.open_requests import ONCE_ID_DIGEST_BYTES, once_id_digest


def test_only_equal_ids_have_equal_digests_and_all_digests_have_one_size():
    ids = "1", "1", b"1", "1" * 1000, 1, 0
    digests = [once_id_digest(Header(once=True, id=id)) for id in ids]
    assert digests[0] == digests[1]
    assert len(set(digests)) == 5
    assert set(map(len, digests)) == {ONCE_ID_DIGEST_BYTES}


def test_a_request_without_once_or_without_an_id_has_no_digest():
    assert once_id_digest(Header(id="a")) is None
    assert once_id_digest(Header(once=True)) is None
