"""Find the context variables in which another thread runs its job. They name the job's request.

No thread pool tells that, so this module reads the variables of the pool's own frames.
"""

import gc
from collections.abc import Iterator
from contextvars import Context
from functools import partial
from types import BuiltinMethodType, FrameType, FunctionType

from balancer.process.thread_stacks import Stack, variables_of

POOL_JOB = "concurrent.futures.thread", "fn", "args"
THREAD_TARGET = "threading", "_target", "_args"
"""Each names a module whose method ``run`` calls a job, and the names under which that module keeps
the job's function and arguments."""


def context_of_job(stack: Stack) -> Context | None:
    """Return the context of the thread's job, if AnyIO or ``asyncio.to_thread`` has made the job.
    An idle thread may still have the context of its last job."""
    for frame in stack:
        if _module_of(frame).startswith("anyio.") and "WorkerThread." in frame.f_code.co_qualname:
            for value in variables_of(frame).values():
                if type(value) is Context:
                    return value
    return next(filter(None, map(_context_bound_in, _parts_of_job(stack, *POOL_JOB))), None)


def contexts_passed_to(stack: Stack) -> list[Context]:
    """Return the contexts that a thread or its job has got as arguments, or in a closure."""
    parts = [*_parts_of_job(stack, *POOL_JOB), *_parts_of_job(stack, *THREAD_TARGET)]
    return [part for part in parts if type(part) is Context]


def is_entered(context: Context) -> bool:
    """Return True if a thread runs code in this context."""
    try:
        context.run(int)
    except RuntimeError:
        return True
    return False


def _parts_of_job(stack: Stack, module: str, function: str, arguments: str) -> Iterator[object]:
    """Yield the function and the arguments of a thread's job, and all that they wrap.

    Monitoring libraries wrap each job, in any order. Sentry and OpenTelemetry put it into a
    closure, and others make it an argument of their own function.
    """
    runs = (one for one in stack if one.f_code.co_name == "run" and _module_of(one) == module)
    variables = variables_of(frame) if (frame := next(runs, None)) else {}
    # Since Python 3.14, a pool has the job in variables, and before in attributes of a work item.
    job = variables if function in variables else getattr(variables.get("self"), "__dict__", {})
    given = job.get(arguments)
    parts = [job.get(function), *(given if isinstance(given, tuple | list) else ())]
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
