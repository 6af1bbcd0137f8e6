"""The ZeroMQ context of one client, and the sockets that it opens one after another."""

import os

import zmq

from balancer.client.connection.dealer import Dealer

# Contexts that are never terminated. If a signal handler raises an exception while a socket is
# opened or closed, the context's I/O thread may be blocked for good, and so would be its
# termination.
_abandoned: list[zmq.Context[zmq.Socket[bytes]]] = []

_inherited: "list[Sockets]" = []
"""Kept here, because the garbage collector would otherwise report unclosed sockets."""


class Sockets:
    """The open sockets of one client. Only one thread uses this at a time."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._open: set[Dealer] = set()
        self._is_interrupted = False
        """True while a socket is opened or closed; it stays True if that was interrupted."""

    @property
    def is_foreign(self) -> bool:
        """Return True if this process is a fork of the one that opened the sockets. ZeroMQ sockets
        do not survive a fork (https://github.com/zeromq/libzmq/issues/3223)."""
        return os.getpid() != self._pid

    def open(self, address: str, secret: bytes | None) -> Dealer:
        """Open a socket and start to connect. Raise ZMQError if the address is invalid or no file
        descriptor is left."""
        if self._is_interrupted:
            self._abandon()
        self._is_interrupted = True
        try:
            dealer = Dealer(self._context, address, secret)
        except zmq.ZMQError:
            self._is_interrupted = False
            raise
        self._open.add(dealer)
        self._is_interrupted = False
        return dealer

    def close(self, dealer: Dealer) -> None:
        """Close one socket."""
        was_interrupted, self._is_interrupted = self._is_interrupted, True
        self._open.discard(dealer)
        dealer.close()
        self._is_interrupted = was_interrupted

    def end(self) -> None:
        """Close all sockets and the context.

        In a forked process nothing can be closed, because the descriptors belong to the threads of
        the parent process.
        """
        if self.is_foreign:
            _inherited.append(self)
            return
        for dealer in list(self._open):
            self.close(dealer)
        if self._is_interrupted:
            self._abandon()
        self._context.destroy(0)  # not term(), which blocks forever if a socket is still open

    def _abandon(self) -> None:
        _abandoned.append(self._context)
        self._context = zmq.Context()
        self._is_interrupted = False
