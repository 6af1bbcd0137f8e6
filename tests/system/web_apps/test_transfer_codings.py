"""A WSGI application sees the transfer codings that the gateway has not decoded."""

import json

import pytest

from tests.support.web.served import answer, head
from tests.support.web.servers import cluster


@pytest.fixture(scope="module")
def api():
    with cluster("tests.system.web_apps.factory:create_app()", workers=1) as api:
        yield api


@pytest.mark.parametrize(
    ("values", "left"),
    [
        (["Chunked"], None),
        (["gzip, chunked"], "gzip"),
        (["br", "gzip,chunked"], "br,gzip"),
    ],
)
def test_only_chunked_is_removed_from_the_transfer_encoding(api, values, left):
    with api.connect() as client:
        lines = [f"Transfer-Encoding: {value}" for value in values]
        client.sendall(head(*lines) + b"1\r\na\r\n0\r\n\r\n")
        seen = json.loads(answer(client)[1])
    assert (seen.get("HTTP_TRANSFER_ENCODING"), seen["CONTENT_LENGTH"]) == (left, "1")
