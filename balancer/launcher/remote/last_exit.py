"""Remember how a remote worker's latest process has ended, for the balancer that had a request in
it (``protocol/wire/zmtp/exit_question.py``)."""

import threading

from balancer.protocol.wire.zmtp import exit_question


class LastExit:
    """The end of the latest process that has died with a request. Thread-safe."""

    def __init__(self) -> None:
        self.place = ""
        """The value for ``Answer.last_death``."""
        self._changed = threading.Condition()
        self._name = b""
        self._code = 0

    def record(self, token: bytes, exit_code: int, place: str) -> None:
        """Record the end of a process whose request came from the link with this token."""
        with self._changed:
            self._name, self._code = exit_question.name_of(token), exit_code
            self.place = f"{self._name.hex()} {place}"
            self._changed.notify_all()

    def answer(self, name: bytes) -> bytes:
        """Return the answer to a question about this link, or empty bytes. A link closes a moment
        before its process has ended, so wait for that briefly."""
        with self._changed:
            is_known = self._changed.wait_for(lambda: self._name == name, exit_question.WAIT_S)
            return exit_question.encode_answer(self._code) if is_known else b""
