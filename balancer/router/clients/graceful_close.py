"""Wait at a shutdown until the clients have their last replies.

libzmq's own waiting (``ZMQ_LINGER``) is not enough. It ends when the kernel has the replies, and if
a socket is then closed with unread requests, the kernel resets the connection and drops them.
"""

from collections.abc import Callable, Iterable
from time import monotonic

from balancer.protocol.net.delivery import Delivery
from balancer.router.clients.connected_client import ConnectedClient

LOOK_INTERVAL_S = 0.02


def deliver_replies(
    clients: Iterable[ConnectedClient], serve: Callable[[float], bool]
) -> list[Delivery]:
    """Wait until each client has received its last replies or has stopped reading. Return a
    ``Delivery`` for each client that has not received everything.

    ``serve`` runs the main loop for the given time. It returns False when the time for the shutdown
    is over, which also ends the wait.
    """
    deliveries = {client: Delivery(monotonic()) for client in clients}
    while True:
        for client, delivery in [*deliveries.items()]:
            # One look is not enough, because libzmq's thread may be about to write more.
            was_complete = delivery.is_complete
            delivery.look(monotonic(), client.undelivered_bytes)
            if was_complete and delivery.is_complete:
                del deliveries[client]
        if all(one.is_stalled for one in deliveries.values()) or not serve(LOOK_INTERVAL_S):
            return [one for one in deliveries.values() if not one.is_complete]
