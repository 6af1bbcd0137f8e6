"""Connect and reconnect a client: the choice of address, the backoff, the key and the socket."""

import contextlib
import errno
import os
import random
import re
import socket
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from balancer.client.connection.dealer import Dealer, PlainDealer, SocketAddress
from balancer.client.error_replies import describe_refusals
from balancer.text.printable_text import PATH_CHARACTERS_MAX, excerpt, quoted

if TYPE_CHECKING:
    from balancer.client.connection.libzmq_dealer import LibzmqSockets

KeyPath = str | os.PathLike[str] | None
KEY_CHECK_INTERVAL_S = 1.0
REFUSED_KEY_PAUSE_S = 5.0
"""Time until a new key is tried again at a cluster that did not have it yet."""
TIMEOUT_S = 2.5
"""A connection without a handshake after this time is closed."""
PAUSE_MIN_S = 0.02
PAUSE_MAX_S = 0.2
DRAINING_PAUSE_MIN_S = 0.05
DRAINING_PAUSE_MAX_S = 1.0
"""Bounds of the backoff between two attempts to find the replacement of a stopping cluster."""
FORGET_DRAINING_S = 5.0
_PATH_BYTES_MAX = 103 if sys.platform == "darwin" else 107
HINT = "give an address such as 'tcp://127.0.0.1:5555', or several of them in a list"


class ReconnectPolicy:
    """Chooses the next address and when to connect, with a random backoff."""

    def __init__(self, address: str | Sequence[str], now: float) -> None:
        self.addresses = _as_list(address)
        self.next_at = self._last_at = now
        self._count = 0
        self._drained_at = now
        self._drained_count = 0

    @property
    def times_out_at(self) -> float:
        """Return the time at which the latest connection is closed if its handshake is not done."""
        return self._last_at + TIMEOUT_S

    def next_address(self, now: float) -> str:
        """Return the balancer address to try now. Successive calls cycle through all addresses."""
        self._count += 1
        self._last_at = now
        return self.addresses[(self._count - 1) % len(self.addresses)]

    def repeat_address(self, now: float) -> None:
        """Schedule another connection to the latest address, at once."""
        self._count -= 1
        self.next_at = now

    def schedule(self, now: float) -> None:
        """Schedule the next attempt after a connection was lost or could not be opened."""
        # Count from the last attempt, so that the loss of an old connection causes no delay.
        self.next_at = max(now, self._last_at + random.uniform(PAUSE_MIN_S, PAUSE_MAX_S))

    def schedule_after_refusal(self, now: float) -> None:
        """Schedule the next connection after a stopping cluster has refused a call: at once after
        the first refusal, then after growing pauses. A new cluster may already be there."""
        if now > self._drained_at + FORGET_DRAINING_S:
            self._drained_count = 0
        pause_s = 0.0
        if self._drained_count:
            pause_s = DRAINING_PAUSE_MIN_S * 2 ** min(self._drained_count, 10)
            pause_s = min(pause_s, DRAINING_PAUSE_MAX_S) * random.uniform(0.5, 1.0)
        self._drained_count += 1
        self._drained_at = now
        self.next_at = now + pause_s


def _as_list(address: str | Sequence[str]) -> list[str]:
    if isinstance(address, str):
        return [address]
    if not isinstance(address, Sequence) or not all(isinstance(one, str) for one in address):
        raise TypeError(f"cannot connect to {quoted(address)}: {HINT}")
    if not address:
        raise ValueError(f"no address to connect to: {HINT}")
    return list(address)


def _local_address(address: str) -> SocketAddress | None:
    """Return the socket address of an ordinary ipc or loopback address. Return None for any other,
    so that libzmq interprets or refuses it."""
    if found := re.fullmatch(r"ipc://(?:@([^\0]+)|([^\0@*][^\0]*))", address):
        path = found[2] or f"\0{found[1]}"
        return (socket.AF_UNIX, path) if len(os.fsencode(path)) <= _PATH_BYTES_MAX else None
    found = re.fullmatch(r"tcp://(127[.0-9]+|localhost|\[::1\]):([1-9][0-9]{0,4})", address)
    if found and int(found[2]) < 65536:
        host = found[1].strip("[]").replace("localhost", "127.0.0.1")
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        with contextlib.suppress(OSError):
            socket.inet_pton(family, host)
            return family, (host, int(found[2]))
    return None


class Dialer:
    """Opens and closes the sockets of one client, and keeps track of refused handshakes."""

    def __init__(
        self, address: str | Sequence[str], key: KeyPath, now: float, *, may_be_plain: bool
    ) -> None:
        """Check the addresses and read the key file. Raise TypeError or ValueError if invalid."""
        self.policy = ReconnectPolicy(address, now)
        self._keys = None
        if key is not None:
            from balancer.net.keys.key_file import KeyFile  # a client without a key starts faster

            self._keys = KeyFile(key)
        first, *others = self.policy.addresses
        self.has_key = key is not None and (bool(others) or not first.startswith("ipc:"))
        # With several addresses, an idle client must notice a frozen balancer, and only libzmq
        # sends heartbeats then.
        may_be_plain = may_be_plain and not others and not self.has_key
        self._plain_address = _local_address(first) if may_be_plain else None
        self._libzmq: LibzmqSockets | None = None
        self.refusals: dict[str, str] = {}
        """The addresses that have refused their latest handshake, each with the reason."""
        self._refused_secrets: set[bytes | None] = set()
        """The secrets that the current address has refused."""
        self._refusals_in_a_row = 0
        self._is_first = True
        self._check_key_at = now

    def open_first(self, now: float) -> Dealer | None:
        """Open the client's first connection. Return None if that must be tried later. Raise
        ValueError if an address is invalid."""
        try:
            for other in self.policy.addresses[1:]:
                self.close(self._open(other))
            return self._open(self.policy.next_address(now))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:  # no source port is free
                return None
            self.end()
            names = excerpt(" or ".join(self.policy.addresses), PATH_CHARACTERS_MAX)
            why = excerpt(str(error.strerror))  # it repeats the address
            raise ValueError(f"cannot connect to {names} ({why}): {HINT}") from error

    def open_next(self, now: float) -> Dealer | None:
        """Open a socket to reconnect to a balancer. Return None if that must be tried later."""
        if now >= self.policy.times_out_at:
            self._forget_refusals()
        self._is_first = False
        try:
            return self._open(self.policy.next_address(now))
        except OSError as error:  # for example too many open files, which may pass
            if error.errno is None:  # a signal handler raised it
                raise
            self.policy.schedule(now)
            return None

    def record_end(self, dealer: Dealer, now: float) -> bool:
        """Record that a connection has ended, and schedule the next. Return True if all addresses
        have just refused the handshake, so that calls need not wait."""
        self.policy.schedule(now)
        if dealer.needs_libzmq:
            self._plain_address = None
            self.policy.repeat_address(now)
        if not dealer.refusal:
            self.refusals.pop(dealer.address, None)
            self._forget_refusals()
            return False
        # A refusal that an idle client reads late may be out of date.
        if not self._is_first and now < self.policy.times_out_at:
            self._refused_secrets.add(dealer.secret)
        if not self._refused_secrets.issuperset(self._secrets_for(dealer.address)):
            self._check_key_at = now + REFUSED_KEY_PAUSE_S
            self.policy.repeat_address(now)
            return False
        self._record_refusal(dealer)
        if self._refusals_in_a_row < len(self.policy.addresses):
            self.policy.next_at = now
            return False
        self._forget_refusals()
        return True

    def has_newer_key(self, dealer: Dealer, now: float) -> bool:
        """Return True if the key file has a newer key than this connection uses. The client should
        then reconnect, before the cluster drops the old key and the calls in flight."""
        if now < self._check_key_at or not dealer.is_ready:
            return False
        self._forget_refusals()
        self.refusals.pop(dealer.address, None)
        if dealer.secret != self._secrets_for(dealer.address)[-1]:
            return True
        self._check_key_at = now + KEY_CHECK_INTERVAL_S
        return False

    def close(self, dealer: Dealer) -> None:
        """Close one socket."""
        if self._libzmq is None or isinstance(dealer, PlainDealer):
            dealer.close()
        else:
            self._libzmq.close(dealer)

    def end(self) -> None:
        """Close all sockets of libzmq, and their context."""
        if self._libzmq is not None:
            self._libzmq.end()

    def _open(self, address: str) -> Dealer:
        if self._plain_address is not None:
            return PlainDealer(address, self._plain_address)
        if self._libzmq is None:
            # A client with a plain socket starts faster.
            from balancer.client.connection.libzmq_dealer import LibzmqSockets

            self._libzmq = LibzmqSockets()
        secrets = self._secrets_for(address)
        untried = [secret for secret in secrets if secret not in self._refused_secrets]
        # The last line is the new key during a change, so its connection is not dropped later.
        return self._libzmq.open(address, (untried or secrets)[-1])

    def _secrets_for(self, address: str) -> Sequence[bytes | None]:
        return [None] if self._keys is None or address.startswith("ipc:") else self._keys.secrets()

    def _record_refusal(self, dealer: Dealer) -> None:
        if len(self.policy.addresses) > 1 and dealer.address not in self.refusals:
            import logging  # takes long to load

            # No call shows this refusal while another address answers.
            text = describe_refusals({dealer.address: dealer.refusal})
            logging.getLogger("balancer.client").warning(text)
        self.refusals[dealer.address] = dealer.refusal
        self._refused_secrets.clear()
        self._refusals_in_a_row += 1

    def _forget_refusals(self) -> None:
        self._refused_secrets.clear()
        self._refusals_in_a_row = 0
