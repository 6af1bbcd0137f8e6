"""Notice that an HTTP client hangs up while its request is answered."""

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

from starlette.requests import ClientDisconnect
from starlette.types import Receive

T = TypeVar("T")


async def while_connected(receive: Receive, work: Awaitable[T]) -> T:
    """Return the result of ``work``. If the client hangs up, cancel it and raise ClientDisconnect.

    The body of the request must have been read, so that the next message is the disconnect.
    """
    # A task for the work and another one that waits for both would cost more.
    task = asyncio.current_task()
    assert task is not None
    is_working = True

    def cancel_work(_: object) -> None:
        if is_working:
            task.cancel()

    hang_up = asyncio.ensure_future(receive())
    hang_up.add_done_callback(cancel_work)
    try:
        return await work
    except asyncio.CancelledError:
        if hang_up.done() and task.uncancel() == 0:
            raise ClientDisconnect from None
        raise
    finally:
        is_working = False
        hang_up.cancel()
