"""Pack the result of a handler, or say why that is not possible."""

from types import CoroutineType, GeneratorType
from typing import Any

from balancer.values.payloads import pack_typed
from balancer.values.registry import NOT_PLAIN, new_packer
from balancer.values.unsendable import Unsendable
from balancer.wire import typed_payload
from balancer.wire.binary_task import Task
from balancer.wire.worker_messages import encode_value
from balancer.worker.exception_text import describe, message_of


def pack_result(task: Task, result: Any) -> list[bytes]:
    """Return the frame for a result. Raise Unsendable, or what user code raises."""
    try:
        return encode_value(result, new_packer[0])
    except NOT_PLAIN:
        pass
    packed = pack_typed(result)
    if task.remaining_s is None:  # a plain client has sent the task, without a balancer
        return [bytes(typed_payload.view_of(typed_payload.split(packed)[1]))]
    return [packed]


def packing_problem(result: Any, error: BaseException) -> str:
    """Return the text for the error that packing this result has raised."""
    if isinstance(result, CoroutineType):
        result.close()  # It has not begun. Python would warn about that.
        return (
            "the handler returned a coroutine, but does not look async: use functools.wraps in its "
            "decorator, or define it with async def"
        )
    if isinstance(result, GeneratorType):
        return (
            "the handler returned a generator, but does not look like one: use functools.wraps in "
            "its decorator, or yield in the handler itself"
        )
    if isinstance(result, BaseException) and isinstance(error, Unsendable):
        return f"the handler returned {describe(result)}; raise an exception, do not return it"
    text = message_of(error) if isinstance(error, Unsendable) else describe(error)
    return f"the result cannot be packed as msgpack: {text}"
