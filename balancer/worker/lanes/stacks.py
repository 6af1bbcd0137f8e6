"""Log the stack of one request in a worker with ``--concurrency``, without ending the worker."""

from traceback import extract_stack
from types import FrameType

from balancer.worker.async_handlers import FRAMES_PRINTED_MAX
from balancer.worker.logs.error_log import log_error


def stack_of(frame: FrameType | None) -> list[str]:
    """Return the lines of the stack that ends in this frame, the most recent call first. The source
    line of that call is included."""
    entries = extract_stack(frame, FRAMES_PRINTED_MAX)[::-1] if frame is not None else []
    lines = [f'  File "{one.filename}", line {one.lineno} in {one.name}' for one in entries]
    if entries and entries[0].line:
        lines.insert(1, f"    {entries[0].line}")
    return lines


def log_stack(what: str, stack: list[str], request: str | None) -> None:
    text = "\n".join([f"{what} (most recent call first):", *stack])
    log_error(text, request=request, level="warning")
