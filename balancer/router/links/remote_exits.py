"""Find out how and where a remote worker has died.

The worker's supervisor knows both. But it cannot encrypt. So it tells only the exit code at once,
over a connection of its own (``protocol/wire/zmtp/exit_question.py``). The line of the user's code
comes later and encrypted, from the worker's next process.
"""

import selectors
from collections.abc import Callable

from balancer.protocol.vocabulary import Exit
from balancer.protocol.wire.supervisor_messages import Answer
from balancer.protocol.wire.zmtp import exit_question
from balancer.router.links.worker_diagnosis import Diagnosis
from balancer.router.links.worker_socket import Target
from balancer.system.process.process_state import exit_cause, is_crash
from balancer.system.text.printable_text import printable_line


class RemoteExits:
    """Asks supervisors how their workers have ended, and keeps the latest answer of each slot."""

    def __init__(
        self, selector: selectors.BaseSelector, after: Callable[[float, Callable[[], None]], None]
    ) -> None:
        self._selector = selector
        self._after = after
        self._latest: dict[str, tuple[str, Exit]] = {}
        """For each slot: the name of its latest link whose process has died, and that exit."""

    def ask(self, target: Target, on_answer: Callable[[Exit | None, bool], None]) -> None:
        """Call ``on_answer`` with the exit of a lost link's process, or None if the supervisor does
        not tell it, and with whether it was a crash."""
        name = exit_question.name_of(target.kill_token)

        def on_result(code: int | str) -> None:
            if isinstance(code, str):
                on_answer(None, False)
            else:
                exit = Exit(exit_cause(code))
                self._latest[target.worker.slot] = name.hex(), exit
                on_answer(exit, is_crash(code))

        steps = exit_question.ask(name)
        Diagnosis(self._selector, self._after, on_result, steps).start(target.address)

    def add_place(self, slot: str, answer: Answer) -> None:
        """Complete the slot's latest exit, if this answer of a later process is about it."""
        name, _, place = answer.last_death.partition(" ")
        if slot in self._latest and self._latest[slot][0] == name:
            self._latest.pop(slot)[1].where = printable_line(place)
