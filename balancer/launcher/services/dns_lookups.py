"""The DNS process: look up the names of ``dns://`` endpoints, and report their addresses.

The system's resolver may block for many seconds, so each name has a thread of its own.
"""

import json
import socket
import threading
from collections.abc import Callable, Iterable

from balancer.protocol.control.channel import Message, encode_message
from balancer.system.process import parent_death

INTERVAL_S = 1.0


CHANCE_MIN = 1e-7
"""An address may be missing from several answers by chance, although it still exists. It is dropped
when the probability of that many misses in a row falls below this value.
"""
SHARE_MIN = 0.01
"""The lowest probability that we assume for an existing address to appear in one DNS answer. Some
names return new addresses in every answer. Without this minimum, the estimated probability would
keep falling for such a name, and its list of known addresses would grow without limit.
"""
REPEATS_MIN = 5
REPEATS_AFTER_SWAP = 10
REPEATS_MAX = 120


class KnownAddresses:
    """The addresses of one DNS name, collected over answers that may each be partial.

    Consul, for example, answers with three addresses that it draws at random. A new address is
    added at once. An address is dropped when it has been missing from too many different answers,
    or when an answer without it is repeated so often that this answer must be complete.
    """

    def __init__(self, found: Iterable[str] = ()) -> None:
        self._chances = dict.fromkeys(found, 1.0)
        """By address: the probability that random answers would have missed this address every time
        since it last appeared, if it still exists.
        """
        self._answer = set(self._chances)
        self._repeats = 0
        self._repeats_needed = REPEATS_MIN
        self._dropped: set[str] = set()
        """The addresses that were dropped the last time that a repeated answer was taken as
        complete.
        """

    def update(self, addresses: Iterable[str]) -> list[str]:
        """Record the next DNS answer, and return the addresses that the name has now."""
        if (answer := set(addresses)) != self._answer:
            self._on_other_answer(answer)
        self._repeats += 1
        if self._repeats >= self._repeats_needed and len(answer) < len(self._chances):
            self._dropped = self._chances.keys() - answer
            self._chances = dict.fromkeys(answer, 1.0)
            self._repeats_needed = REPEATS_MIN
        return sorted(self._chances)

    def _on_other_answer(self, answer: set[str]) -> None:
        added = answer - self._answer
        if added and self._answer - answer:
            # The answer has swapped some addresses for others, so answers may be partial: require
            # more repeats before one counts as complete. If an address that we knew has come back,
            # the previous answer was partial however often it was repeated. A DNS cache causes that
            # and will do so again, so require several times as many repeats.
            has_returned = any(one in self._chances or one in self._dropped for one in added)
            needed = REPEATS_AFTER_SWAP + 3 * self._repeats * has_returned
            self._repeats_needed = min(max(self._repeats_needed, needed), REPEATS_MAX)
        self._answer, self._repeats = answer, 0
        share = max(SHARE_MIN, len(answer) / len(answer | self._chances.keys()))
        chances = {address: chance * (1 - share) for address, chance in self._chances.items()}
        chances |= dict.fromkeys(answer, 1.0)
        self._chances = {one: chance for one, chance in chances.items() if chance >= CHANCE_MIN}


def look_up(name: str) -> Message:
    """Return the tcp addresses of ``dns://NAME``, without a port, or the error."""
    host = name.removeprefix("dns://")
    try:
        records = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        return {"error": getattr(error, "strerror", None) or str(error)}
    # Use the IPv6 addresses only if the name has no IPv4 address. Otherwise a worker that has both
    # would count as two workers.
    hosts = {str(address[0]) for family, *_, address in records if family == socket.AF_INET}
    hosts = hosts or {f"[{address[0]}]" for *_, address in records}
    return {"addresses": [f"tcp://{one}" for one in sorted(hosts)]}


def keep_looking_up(
    name: str, found: Iterable[str], must_stop: threading.Event, report: Callable[[Message], None]
) -> None:
    """Look the name up every second until ``must_stop`` is set, and report each result that differs
    from the previous one. ``found`` holds the addresses that an earlier DNS process has reported,
    if this process replaces one.
    """
    previous, known = None, KnownAddresses(found)
    while not must_stop.is_set():
        result = look_up(name)
        if "addresses" in result:
            result = {"addresses": known.update(result["addresses"])}
        if result != previous:
            report({"op": "result", "name": name, **result})
        previous = result
        must_stop.wait(INTERVAL_S)


def serve(launcher: socket.socket) -> None:
    """Keep a look-up thread for each name that the launcher asks for, and answer its pings."""
    lock = threading.Lock()
    stops: dict[str, threading.Event] = {}

    def report(message: Message) -> None:
        with lock:
            launcher.sendall(encode_message(message))

    for line in launcher.makefile("rb"):
        if (message := json.loads(line))["op"] == "pulse":
            report(message)
            continue
        names = message["names"]
        for name in stops.keys() - names:
            stops.pop(name).set()
        for name in names.keys() - stops.keys():
            stops[name] = threading.Event()
            arguments = (name, names[name], stops[name], report)
            threading.Thread(target=keep_looking_up, args=arguments, daemon=True).start()


if __name__ == "__main__":
    serve(parent_death.attach_to_launcher())
