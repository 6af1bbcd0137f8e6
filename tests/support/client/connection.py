"""Drive a client's connection by hand, with a clock that the test sets."""

from time import monotonic

from balancer.client.call import PackedRequest
from tests.support.waiting import NEVER_S, wait_until


def submit(connection, once=False):
    return connection.submit(PackedRequest.pack(1, timeout_s=NEVER_S, once=once), None, monotonic())


def advance_until(connection, condition):
    wait_until(lambda: connection.advance(monotonic()) or condition())


def reply_at_the_deadline(connection, call):
    connection.advance(call.ends_at)
    return call.reply()
