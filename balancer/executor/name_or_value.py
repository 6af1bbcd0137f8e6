"""Pickle by name what the other process can import, and by value what it cannot."""

from typing import Any

from balancer.executor.channel import Message
from balancer.executor.pickling import PROTOCOL, NamePickler, Reducers, has_cloudpickle, to_message


class Sender:
    """Pickles calls or results: by name what the other process can import, else by value."""

    epoch: int | None = None
    """A counter sent with each call. When it grows, workers drop the globals that earlier calls
    have changed. None when results are sent."""

    def __init__(self, reducers: Reducers | None = None) -> None:
        self.reducers = {} if reducers is None else reducers

    def is_known(self, definition: Any) -> bool:
        """Return True if the other process can import this function or class of the script."""
        return True

    def dumps(self, value: Any) -> Message:
        try:
            return to_message(self.by_name, value)
        except Exception:
            if not has_cloudpickle():
                raise
        return to_message(self.by_value, value)

    def by_name(self, file: Any, take_buffer: Any) -> Any:
        pickler = NamePickler(file, PROTOCOL, True, take_buffer)
        pickler.sender = self
        pickler.dispatch_table.update(self.reducers)
        return pickler

    def by_value(self, file: Any, take_buffer: Any, epoch: int | None = None) -> Any:
        from balancer.executor.by_value import ValuePickler

        return ValuePickler(file, take_buffer, self, self.epoch if epoch is None else epoch)
