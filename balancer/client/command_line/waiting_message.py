"""Tell the user what the command waits for, if an answer takes long."""

import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf
from time import monotonic
from typing import Self

from balancer.client.client import Client
from balancer.client.command_line.addresses import other_addresses
from balancer.system.text.printable_text import printable_line

SLOW_S = 1.0
"""After this time without an answer, a message says what the command waits for."""


class WaitingMessage:
    """Prints one message for each wait that takes longer than SLOW_S. It is a context manager, and
    has one thread for all waits."""

    def __init__(self, client: Client, addresses: Sequence[str]) -> None:
        self._client, self._addresses = client, addresses
        self._due_at = inf
        """When the current wait has taken too long; infinity if the command does not wait."""
        self._printing = threading.Lock()
        self._is_closed = threading.Event()

    def __enter__(self) -> Self:
        with suppress(RuntimeError):  # without a thread, only the message is missing
            threading.Thread(target=self._watch, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        # Python aborts if it exits while a daemon thread is printing. So wait for a print that has
        # begun, and let none begin afterwards. Joining the thread would also wait for its questions
        # to the user's other clusters, which may be frozen.
        self.end_wait()
        self._is_closed.set()

    def begin_wait(self) -> None:
        """Record that the command waits for an answer, unless it does so already."""
        if self._due_at == inf:
            self._due_at = monotonic() + SLOW_S

    def end_wait(self) -> None:
        with self._printing:
            self._due_at = inf

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Count the block as one wait."""
        self.begin_wait()
        try:
            yield
        finally:
            self.end_wait()

    def _watch(self) -> None:
        told_of, pause_s = inf, 0.0
        while not self._is_closed.wait(pause_s):
            due_at = self._due_at
            left_s = inf if due_at == told_of else due_at - monotonic()
            if left_s <= 0:
                told_of = due_at
                self._tell(due_at)
            pause_s = min(left_s, SLOW_S)

    def _tell(self, due_at: float) -> None:
        if message := waiting_text(self._client, self._addresses):
            with self._printing:
                if self._due_at == due_at:
                    print(message, file=sys.stderr)


def waiting_text(client: Client, addresses: Sequence[str]) -> str | None:
    """Return the message that no cluster is connected, or else, at a terminal only, that the answer
    is still awaited."""
    if not client._balancer_connections.of_process().is_ready:
        try:
            fixes = "; ".join(other_addresses(addresses)) or "start it, or correct --connect."
        except (OSError, ImportError) as error:  # such as too many open files
            fixes = str(error)
        return f"No cluster answers yet: {printable_line(fixes)}"
    if sys.stderr.isatty():
        return "Still waiting for the cluster's answer. Press Ctrl-C to quit."
    return None
