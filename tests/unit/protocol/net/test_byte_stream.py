"""A stream whose peer reads slowly."""

import socket
from contextlib import closing, suppress
from selectors import DefaultSelector

from balancer.protocol.net.byte_stream import ByteStream
from tests.support.waiting import PATIENCE_S


def test_data_that_a_full_socket_does_not_take_is_sent_later():
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    theirs.settimeout(PATIENCE_S)
    with theirs, DefaultSelector() as selector, closing(ByteStream(ours, selector)) as stream:
        unread_bytes = 0
        with suppress(BlockingIOError):
            while True:
                unread_bytes += ours.send(bytes(4096))
        stream.send(b"later")
        assert stream.unsent == b"later"
        while unread_bytes:
            unread_bytes -= len(theirs.recv(unread_bytes))
        [(key, _)] = selector.select(PATIENCE_S)
        key.data()
        assert (theirs.recv(100), stream.unsent) == (b"later", b"")
