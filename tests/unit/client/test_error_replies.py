"""The errors that a client reports on its own, and whether their calls may have run."""

import pytest

from balancer.client import error_replies

ADDRESSES = ["tcp://127.0.0.1:1", "tcp://127.0.0.1:2"]


@pytest.mark.parametrize("may_have_run", [False, True])
def test_each_error_has_its_status_and_reason_and_says_whether_the_call_may_have_run(may_have_run):
    replies = [
        error_replies.cancelled_reply(may_have_run),
        error_replies.timed_out_reply(may_have_run, 1.5, has_own_timeout=True),
        error_replies.too_large_reply(may_have_run, 11, 10),
        error_replies.lost_reply(may_have_run, error_replies.LOST),
    ]
    assert {reply.reason: reply.status for reply in replies} == {
        "cancelled": 499,
        "deadline": 504,
        "too_large": 413,
        "connection_lost": 503,
    }
    assert {reply.may_have_run for reply in replies} == {may_have_run}


def test_an_unreachable_cluster_is_named_with_all_its_addresses():
    why = error_replies.why_unreachable(ADDRESSES, {}, None)
    reply = error_replies.no_balancer_reply(False, why)
    assert (reply.status, reply.reason, reply.may_have_run) == (503, "unreachable", False)
    assert f"{ADDRESSES[0]} or {ADDRESSES[1]}. Start the cluster" in reply.error


def test_a_refused_key_is_a_401_with_the_cause_at_each_address():
    refusals = {ADDRESSES[0]: "wrong_key", ADDRESSES[1]: "unexpected_key"}
    reply = error_replies.refused_reply(False, refusals)
    assert (reply.status, reply.reason) == (401, "wrong_key")
    assert f"{ADDRESSES[0]} has refused the key" in reply.error
    assert f"{ADDRESSES[1]} has no key" in reply.error


def test_a_call_that_may_have_run_counts_as_lost_instead_of_refused_or_unreachable():
    refused = error_replies.refused_reply(True, {ADDRESSES[0]: "wrong_key"})
    for reply in (refused, error_replies.no_balancer_reply(True, "No balancer answers.")):
        assert (reply.status, reply.reason, reply.may_have_run) == (503, "connection_lost", True)


def test_a_call_with_its_own_try_timeout_is_not_advised_to_raise_that_of_the_cluster():
    reply = error_replies.timed_out_reply(True, 1.5, False, has_own_try_timeout=True)
    assert reply.error.endswith("If requests need this long, give the call a longer timeout.")
