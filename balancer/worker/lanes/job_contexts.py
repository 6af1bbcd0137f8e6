"""Find the context variables in which another thread runs its job. They name the job's request.

No thread pool tells that, so this module reads the variables of the thread's frames.
"""

import gc
from collections.abc import Iterator, Mapping
from contextvars import Context
from functools import partial
from types import BuiltinMethodType, FrameType, FunctionType
from typing import Any

from balancer.system.process.threads.stacks import Stack

OUTER_FRAMES = 4
"""How many of a thread's outermost frames are searched for a context that the user's code has
passed to the thread, not counting the frames of ``threading``."""


def context_of_job(stack: Stack) -> Context | None:
    """Return the context of the thread's job, if AnyIO or ``asyncio.to_thread`` has made the job.
    An idle thread may still have the context of its last job. Only frames of the pool are read."""
    for frame in stack:
        if _module_of(frame).startswith("anyio.") and "WorkerThread." in frame.f_code.co_qualname:
            for value in frame.f_locals.values():
                if type(value) is Context:
                    return value
    return next(filter(None, map(_context_bound_in, _parts_of_job(stack))), None)


def possible_contexts(stack: Stack) -> Iterator[Context]:
    """Yield the contexts in which any kind of thread may be running. This also reads frames of the
    user's code, so do not call it regularly."""
    if (context := context_of_job(stack)) is not None:
        yield context
    for frame in [one for one in stack if _module_of(one) != "threading"][-OUTER_FRAMES:]:
        yield from (value for value in frame.f_locals.values() if type(value) is Context)


def is_entered(context: Context) -> bool:
    """Return True if a thread runs code in this context."""
    try:
        context.run(int)
    except RuntimeError:
        return True
    return False


def _parts_of_job(stack: Stack) -> Iterator[object]:
    """Yield the function and the arguments of a ``ThreadPoolExecutor``'s job, and what they wrap.

    Monitoring libraries wrap each job, in any order. Sentry and OpenTelemetry put it into a
    closure, and others make it an argument of their own function.
    """
    of_pool = (frame for frame in stack if _module_of(frame) == "concurrent.futures.thread")
    job: Mapping[str, Any] = next(
        (one.f_locals for one in of_pool if one.f_code.co_name == "run"), {}
    )
    parts = [job.get("fn"), *job.get("args", ())]
    seen = set()
    for part in parts:
        if id(part) not in seen:
            seen.add(id(part))
            yield part
            parts += _wrapped_by(part)


def _wrapped_by(part: object) -> list[object]:
    if type(part) is FunctionType:
        return gc.get_referents(*part.__closure__ or ())  # ``cell_contents`` raises if it is empty
    return [part.func, *part.args] if type(part) is partial else []


def _context_bound_in(part: object) -> Context | None:
    """Return the context of a ``partial(context.run, …)``, which ``asyncio.to_thread`` submits."""
    function = part.func if type(part) is partial else None
    owner = function.__self__ if type(function) is BuiltinMethodType else None
    return owner if type(owner) is Context else None


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))
