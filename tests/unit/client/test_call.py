"""One call of a client: its options, its frames, and whether it may be sent again."""

import msgpack
import pytest

from balancer.client.call import Call, PackedRequest


def call_of(*, once=False, **options):
    """Return a call that begins at the time 100, with a timeout of 10 s."""
    return Call(b"id", PackedRequest.pack("x", timeout_s=10, once=once, **options), 110.0, None)


def refusal(**fields):
    return msgpack.packb({"status": 503, "error": "Stopping.", "reason": "draining", **fields})


def test_the_frames_have_the_options_and_the_time_that_is_left():
    call = call_of(route="resize", key="user", priority=0, try_timeout=2)
    id, empty, header, payload = call.frames(now=104.0)
    assert (id, empty, msgpack.unpackb(payload)) == (b"id", b"", "x")
    fields = msgpack.unpackb(header)
    assert (fields["timeout_ms"], fields["try_timeout_ms"]) == (6000, 2000)
    assert (fields["route"], fields["key"], fields["priority"]) == ("resize", "user", 0)


def test_only_a_once_call_gets_a_random_id():
    assert call_of().request.request_id is None
    assert call_of(once=True).request.request_id != call_of(once=True).request.request_id
    assert call_of(once=True, id="mine").request.request_id == "mine"


@pytest.mark.parametrize("option", ["route", "key", "id", "misspelt"])
def test_an_invalid_option_is_named(option):
    with pytest.raises(TypeError, match=option):
        call_of(**{option: 1})


@pytest.mark.parametrize(
    ("once", "answer", "is_sent_again"),
    [
        (True, refusal(), True),
        (False, refusal(may_have_run=True), True),
        (True, refusal(may_have_run=True), False),
        (False, refusal(reason="exhausted"), False),
    ],
    ids=["once, not run", "may have run", "once, may have run", "another error"],
)
def test_a_call_that_a_stopping_cluster_refuses_is_sent_again_if_safe(once, answer, is_sent_again):
    call = call_of(once=once)
    call.dealer = object()
    assert call.was_refused(answer, now=101.0) == is_sent_again
    assert call.is_sent != is_sent_again


def test_an_error_after_a_lost_connection_says_that_the_call_may_have_run():
    call = call_of()
    call.answer = refusal()
    assert not call.reply().may_have_run
    call.losses = 1
    assert call.reply().may_have_run
