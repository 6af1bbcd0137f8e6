"""Decide which worker of each pool is replaced next."""

from collections.abc import Callable, Container, Iterator


class ReplacementQueue:
    """The queue of workers that wait for a new process. Normally each pool replaces one worker at a
    time, in order. A slot for which ``is_first`` returns True goes ahead of the others.
    """

    def __init__(self, is_first: Callable[[str], bool] = lambda _: False) -> None:
        self._is_first = is_first
        self._waiting: dict[str, dict[str, None]] = {}
        """By pool: the names of the waiting slots, oldest first. The inner dict is an ordered
        set.
        """
        self._in_progress: dict[str, str] = {}
        """The slots whose processes are being replaced: the pool of each, by the slot's name."""

    def add(self, pool: str, slot: str) -> None:
        """Queue a slot for replacement, unless it is waiting already. A slot whose replacement is
        under way can be queued for another one.
        """
        self._waiting.setdefault(pool, {})[slot] = None

    def move_to_end(self, is_last: Callable[[str], bool]) -> None:
        """Let the waiting slots for which ``is_last`` returns True wait behind the others."""
        for pool, waiting in self._waiting.items():
            self._waiting[pool] = dict.fromkeys(sorted(waiting, key=is_last))

    def begin(
        self, *, all_at_once: Container[str] = (), held: Container[str] = ()
    ) -> Iterator[str]:
        """Yield the slots whose replacement begins now. Call ``end`` for each when it is finished.

        In the pools named in ``all_at_once``, all waiting slots begin together. The slots in
        ``held`` must not begin yet: they keep their places in the queue, and later slots go ahead
        of them. The exception is a held slot for which ``is_first`` returns True. If another slot
        would go ahead of it, the held slot begins instead.
        """
        for pool, waiting in self._waiting.items():
            while pool in all_at_once or not self.in_progress(pool):
                free = [slot for slot in waiting if slot not in held]
                if not free:
                    break
                slot = next(filter(self._is_first, waiting), free[0])
                self.begin_now(pool, slot)
                yield slot

    def begin_now(self, pool: str, slot: str) -> None:
        """Mark a waiting slot's replacement as under way, whether or not it is next."""
        del self._waiting[pool][slot]
        self._in_progress[slot] = pool

    def waiting(self) -> list[str]:
        """Return the waiting slots of all pools, oldest first within each pool."""
        return [slot for waiting in self._waiting.values() for slot in waiting]

    def in_progress(self, pool: str) -> list[str]:
        """Return the slots of this pool whose replacement is under way."""
        return [slot for slot, its_pool in self._in_progress.items() if its_pool == pool]

    def end(self, slot: str) -> None:
        """Mark a worker's replacement as finished, so that the next one in its pool can begin."""
        self._in_progress.pop(slot, None)

    def clear(self) -> None:
        """Remove all workers that wait for replacement. Replacements under way continue."""
        self._waiting.clear()
