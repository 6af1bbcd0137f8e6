"""Tell an address that has left a DNS name from one that an answer has only left out.

Consul, for example, answers with three addresses that it draws at random.
"""

from collections.abc import Iterable

CHANCE_MIN = 1e-7
"""An address has left when random draws would miss it for so long with a smaller chance."""
SHARE_MIN = 0.01
"""Bounds the number of addresses if a name has new ones in every answer."""
REPEATS_MIN = 5
REPEATS_AFTER_SWAP = 10
REPEATS_MAX = 120


class KnownAddresses:
    """The addresses of one name. An address is added at once. It is dropped when it is missing from
    too many different answers, or when one answer is repeated so often that it must be complete."""

    def __init__(self, found: Iterable[str] = ()) -> None:
        self._chances = dict.fromkeys(found, 1.0)
        """By address: the chance that all draws since its last answer have missed it."""
        self._answer = set(self._chances)
        self._repeats = 0
        self._repeats_needed = REPEATS_MIN
        self._dropped: set[str] = set()
        """The addresses that the latest repeated answer has removed."""

    def update(self, addresses: Iterable[str]) -> list[str]:
        """Take the next answer, and return the addresses that the name has now."""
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
            # If an address has returned, the previous answer was partial although it was repeated.
            # A cache does that, and will do it again.
            has_returned = any(one in self._chances or one in self._dropped for one in added)
            needed = REPEATS_AFTER_SWAP + 3 * self._repeats * has_returned
            self._repeats_needed = min(max(self._repeats_needed, needed), REPEATS_MAX)
        self._answer, self._repeats = answer, 0
        share = max(SHARE_MIN, len(answer) / len(answer | self._chances.keys()))
        chances = {address: chance * (1 - share) for address, chance in self._chances.items()}
        chances |= dict.fromkeys(answer, 1.0)
        self._chances = {one: chance for one, chance in chances.items() if chance >= CHANCE_MIN}
