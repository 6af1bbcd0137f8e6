"""A worker can let an event loop or greenlets run while it waits for its sockets."""

import select
import selectors
import socket

from balancer.worker.sockets.polls import DescriptorSet


def test_the_set_waits_through_its_function_and_only_if_nothing_is_ready():
    waits = []
    ours, theirs = socket.socketpair()

    def wait(descriptor, timeout_s):
        waits.append((descriptor, timeout_s))
        theirs.send(b"x")

    with ours, theirs:
        descriptors = DescriptorSet(wait)
        descriptors.register(ours, select.POLLIN)
        assert descriptors.poll(0) == waits == []
        assert descriptors.poll(500) == descriptors.poll(500) == [(ours.fileno(), select.POLLIN)]
        assert waits == [(descriptors.fileno(), 0.5)]
        descriptors.unregister(ours.fileno())
        assert descriptors.poll(0) == []


def test_the_descriptor_of_the_set_is_readable_only_until_a_poll_finds_nothing():
    ours, theirs = socket.socketpair()
    descriptors = DescriptorSet()
    with ours, theirs, selectors.DefaultSelector() as loop:
        descriptors.register(ours, select.POLLIN)
        loop.register(descriptors, selectors.EVENT_READ)
        theirs.send(b"x")
        assert loop.select(0)
        ours.recv(1)
        assert descriptors.poll(0) == loop.select(0) == []
