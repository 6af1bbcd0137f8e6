"""A client asks for each chunk of a stream, one ahead of its caller."""

from types import SimpleNamespace

import pytest

from balancer import Unavailable
from balancer.client.call import PackedRequest
from balancer.client.streams import CHUNK, END, ClientStreamSteps, chunks_of
from balancer.errors import ClusterError
from balancer.protocol.values.payloads import pack_value
from balancer.protocol.wire.bundles import Bundle
from balancer.protocol.wire.reply import Reply


def stream_of(*replies):
    """Return a stream that gets these replies, and the list of the steps that it has asked for."""
    left, asked = iter(replies), []

    def submit(request, waiter):
        asked.extend(request.extra.keys() & {"stream", "next", "close"})
        return SimpleNamespace(reply=lambda: next(left))

    connection = SimpleNamespace(streams=set(), submit=submit, wait=id, forget=id, check_open=int)
    steps = ClientStreamSteps(PackedRequest.pack("x", timeout_s=1, once=False))
    return chunks_of(connection, steps), asked


def test_the_next_chunk_is_asked_for_before_the_caller_gets_the_current_one():
    chunks, asked = stream_of(Reply(CHUNK, body="a"), Reply(CHUNK, body="b"), Reply(END))
    assert (next(chunks), asked) == ("a", ["stream", "next"])
    assert (list(chunks), asked) == (["b"], ["stream", "next", "next"])


def test_an_ordinary_result_is_the_only_chunk():
    chunks, asked = stream_of(Reply(200, body="all", worker="w1"))
    assert (list(chunks), asked) == (["all"], ["stream"])


def test_a_stream_that_its_caller_leaves_is_closed():
    chunks, asked = stream_of(Reply(CHUNK, body="a"))
    next(chunks)
    chunks.close()
    assert asked == ["stream", "next", "close"]


def test_an_error_says_how_many_chunks_have_come():
    chunks, _ = stream_of(Reply(CHUNK, body="a"), Reply(503, error="Lost.", reason="stream_over"))
    with pytest.raises(Unavailable, match=r"ended after 1 chunk\. Lost"):
        list(chunks)


def test_a_chunk_that_cannot_be_read_is_an_error_after_the_chunks_before_it():
    bundle = Bundle([pack_value("a"), b"\xc1", pack_value("c")])
    chunks, asked = stream_of(Reply(CHUNK, body=bundle, worker="w1"))
    assert next(chunks) == "a"
    with pytest.raises(ClusterError, match="w1"):
        next(chunks)
    assert asked == ["stream", "close"]
