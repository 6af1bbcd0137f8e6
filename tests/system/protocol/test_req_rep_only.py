"""With ``req_rep_only`` every request reaches its worker through libzmq, with the same replies."""

from dataclasses import replace

import pytest

from balancer import Cluster


def receiving_socket(request):
    """Return the class of the socket from which the worker has read this request."""
    import gc

    from balancer.worker.sockets.inbox import Inbox

    [inbox] = [one for one in [*gc.get_objects()] if type(one) is Inbox]
    return type(inbox._sender).__name__


def answer(request):
    if request == "raise":
        raise ValueError(request)
    return request


@pytest.mark.parametrize(("is_only", "socket"), [(False, "OwnRep"), (True, "RepSocket")])
def test_the_option_decides_which_socket_carries_requests_of_every_size(is_only, socket):
    with Cluster(receiving_socket, workers=1, req_rep_only=is_only) as cluster:
        assert {cluster.call(bytes(size)) for size in (0, 100_000, 5_000_000)} == {socket}


def test_replies_are_the_same_with_and_without_req_rep_only():
    requests = [1, "", None, "raise", {"a": (1, 2)}, {1, 2}, b"x" * 60_000, b"x" * 700_000]
    replies = []
    for is_only in (False, True):
        with Cluster(answer, workers=1, req_rep_only=is_only) as cluster:
            sent = [cluster.send(request) for request in requests]
        replies.append([replace(one, tried=[t.why for t in one.tried]) for one in sent])
    assert replies[0] == replies[1]
    assert {reply.status for reply in replies[0]} == {200, 500, 503}
