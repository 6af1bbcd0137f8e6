"""A shutdown waits for a client until two looks in a row find nothing left for it."""

from balancer.router.clients.graceful_close import deliver_replies


class Client:
    def __init__(self, *undelivered_bytes):
        self.looks = [*undelivered_bytes]

    @property
    def undelivered_bytes(self):
        return self.looks.pop(0)


def test_an_empty_queue_that_libzmq_fills_again_does_not_end_the_wait():
    client = Client(0, 50_000, 0, 20_000, 0, 0)
    assert deliver_replies([client], lambda _: True) == []
    assert client.looks == []
