"""Load the handler, the user's function or class that answers requests, and call it.

A handler is a function that takes one request or its items, or a class. A class is instantiated
once per process; ``setup()`` is then called if it exists. The instance is called for each request,
and ``close()`` at the end. If the class has ``batch()``, that is called instead, with a list of
requests. If it has neither ``__call__`` nor ``batch()``, its public methods serve the routes of
their names (``routes_of`` says which).

Each of these functions may be ``async def``. They all run on one event loop.

User code can ask for its current request with ``current()``.
"""

import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from types import AsyncGeneratorType, GeneratorType
from typing import TYPE_CHECKING, Any, NamedTuple

from balancer.errors.handler import BadRequest as BadRequest
from balancer.errors.handler import Decline as Decline
from balancer.errors.handler import Retry as Retry
from balancer.text.printable_text import printable_line
from balancer.wire.request_names import caller_id_in
from balancer.worker.loading.call_arguments import (
    batch_validator,
    counts_to_spread,
    mention_options,
    taking_requests,
)
from balancer.worker.loading.handler_import import (
    import_handler,
    parameters_of,
    routes_of,
    takes_batches,
)
from balancer.worker.loading.return_statements import (
    is_async,
    never_returns_a_value,
    yields,
    yields_async,
)
from balancer.worker.logs.error_log import log_error
from balancer.worker.logs.exception_text import ERROR_CHARS_MAX, describe
from balancer.worker.task import NO_LIMITS, TaskLimits, limits_of
from balancer.worker.temp_dir import TempDirOwner, making_lock

if TYPE_CHECKING:
    from pathlib import Path

    from balancer.tracing.attempt_spans import AttemptSpans


class Current(NamedTuple):
    """What ``current()`` returns: the request that the handler works on.

    In ``batch()`` one object describes the whole batch.
    """

    id: str
    """The id of the request, as in the logs. In ``batch()``: the id of the first request."""
    attempt: int
    """1 for the first worker that gets the request, then 2. In ``batch()``: the highest one."""
    deadline: float
    """When this worker is given up, on the clock of ``time.monotonic()``; infinite if there is no
    limit. In ``batch()``: the earliest deadline."""
    earlier_runs: int = 0
    """How many earlier attempts may have done work. In ``batch()``: the highest number."""

    @property
    def caller_id(self) -> str | None:
        """The ``X-Request-Id`` of an HTTP request, or None."""
        return caller_id_in(self.id)

    @property
    def temp_dir(self) -> "Path":
        """A directory of this attempt, made on first use and removed however the attempt ends."""
        if current_request.make_current is None or current_request.concurrency > 1:
            raise RuntimeError("temp_dir can only be used until its attempt has ended")
        with making_lock:
            owner = current_request.temp_dir_owner or TempDirOwner()
            current_request.temp_dir_owner = owner
        return owner.make_temp_dir()

    def remaining_s(self) -> float:
        """Return the seconds that the handler has left for this attempt, at least 0."""
        return max(0.0, self.deadline - time.monotonic())


class OwnedCurrent(Current):
    """A ``Current`` whose temporary directory belongs to an ``owner`` of its own.

    It is used where several attempts may run in one process: with ``--concurrency``, and in a web
    application.
    """

    owner: TempDirOwner

    @property
    def temp_dir(self) -> "Path":
        return self.owner.make_temp_dir()

    def __repr__(self) -> str:
        return repr(Current(*self))

    def __reduce__(self) -> tuple[Any, ...]:
        # Pickle this as a plain Current, because the owner holds sockets and locks.
        return Current, tuple(self)


def owned_by(owner: TempDirOwner, described: Current) -> Current:
    owned = OwnedCurrent(*described)
    owned.owner = owner
    return owned


ALARM_DELAY_S = 1.0
"""How long after a ``@task(try_timeout=…)`` a worker that the launcher started ends itself by
SIGALRM, unless it has ``--concurrency``. Normally the balancer has the worker killed at that
timeout. The alarm is for the case that the balancer is down.
"""


def set_alarm(seconds: float, delay_s: float = 0.0) -> None:
    """Have SIGALRM end this process after ``seconds`` plus ``delay_s``. That works even while C
    code holds the GIL. If ``seconds`` is 0, cancel the alarm."""
    signal.setitimer(signal.ITIMER_REAL, seconds and seconds + delay_s)


class CurrentRequest:
    """The process-wide state of the running request, which ``current()`` and ``replace_worker``
    use."""

    __slots__ = (
        "concurrency",
        "handler",
        "is_at_strict_limit",
        "is_unwinding",
        "make_current",
        "replacement_reason",
        "set_task_timer",
        "spans",
        "task_ends_at",
        "temp_dir_owner",
    )

    def __init__(self) -> None:
        self.handler = ""  # as module:attribute, for the reply to a ping
        self.concurrency = 1
        """How many requests this worker runs at once. Above 1, this object cannot tell which
        request a caller of ``current()`` means, and only the context variable ``own_request`` can.
        """
        self.make_current: Callable[[], Current] | None = None
        """A function that returns the ``Current`` of the running request; None between requests.
        User code rarely calls ``current()``, so the object is only made on demand."""
        self.set_task_timer: Callable[[float], object] = set_alarm
        """A function that arranges for this process to be ended after the given seconds; 0 cancels
        that. It enforces ``@task(try_timeout=…)`` when no balancer does. By default it sets an
        alarm. In a worker with ``--key`` it tells the supervisor instead, and with
        ``--concurrency`` it does nothing."""
        self.task_ends_at: float | None = None
        """The time at which the running function reaches its ``@task(try_timeout=…)``, or None. The
        deadline that ``current()`` reports is no later than this."""
        self.replacement_reason: str | None = None
        """Why this process must take no further request, or None while it may. This is a text for
        the log, usually from ``replace_worker`` or from strict recycling."""
        self.is_at_strict_limit = False
        """True if ``replacement_reason`` comes from strict recycling."""
        self.spans: AttemptSpans | None = None
        """Records an OpenTelemetry span for each attempt; None without ``--otel``."""
        self.is_unwinding = False
        """True once the supervisor has ended the running attempt. The handler then only runs its
        ``finally`` blocks, and the process exits without a reply."""
        self.temp_dir_owner: TempDirOwner | None = None
        """The owner of the running attempt's temporary directory, or None if the attempt has not
        asked for ``temp_dir``. With ``--concurrency`` or a web application, each request has an
        owner of its own, and this stays None."""

    def remove_temp_dir(self) -> None:
        """Remove the directory of the attempt that has just ended, if it has one."""
        owner, self.temp_dir_owner = self.temp_dir_owner, None
        if owner is not None:
            owner.remove_temp_dir()


# There is one such object for the process, not one for each thread or context. Without
# ``--concurrency`` a worker handles one request at a time, and the threads that the handler starts
# must see that same request.
current_request = CurrentRequest()
own_request = ContextVar[Callable[[], Current] | None]("own_request", default=None)
"""A function that returns the ``Current`` of this context's request. It takes precedence over
``current_request``, and is set where process-wide state would name the wrong request or none: with
``--concurrency``, while the failure of an ended call is logged, and in the tasks of an ASGI
application, which may outlive their requests."""


def current() -> Current:
    """Return the id, the attempt and the deadline of the request that the handler works on.

    In ``batch()`` the result covers the whole batch: the id of the first request, the highest
    attempt and the earliest deadline. Raises RuntimeError if no request is being handled.
    """
    if current_request.concurrency > 1:
        return _in_own_lane("current()")()
    make_current = own_request.get() or current_request.make_current
    if make_current is None:
        raise RuntimeError("current() can only be called while a handler works on a request")
    found = make_current()
    ends_at = current_request.task_ends_at
    return found if ends_at is None else found._replace(deadline=min(found.deadline, ends_at))


def current_id() -> str | None:
    """Return the id of the request that the caller works on, or None."""
    try:
        return current().id
    except RuntimeError:
        return None


def _in_own_lane(function: str) -> Callable[[], Current]:
    """Return the function that makes the ``Current`` of the caller's request, in a worker with
    ``--concurrency``. If the caller works on no request, raise a RuntimeError that names
    ``function``."""
    make_current = own_request.get()
    if make_current is None:
        raise RuntimeError(
            f"{function} can only be called while a handler works on a request; with "
            "--concurrency, start the handler's own threads through contextvars.copy_context().run"
        )
    return make_current


def replace_worker(reason: object = "") -> None:
    """Have this worker process replaced after it has answered the current request.

    The call returns, and the handler goes on to its result or its exception. The process takes no
    further request. ``reason`` is for the log: a text, or the exception that was the cause.
    Raises RuntimeError if no request is being handled.
    """
    if current_request.concurrency > 1:
        _in_own_lane("replace_worker()")
    elif current_request.make_current is None:
        raise RuntimeError("replace_worker() can only be called while a handler works on a request")
    if current_request.replacement_reason is None:
        text = describe(reason) if isinstance(reason, BaseException) else str(reason)
        text = printable_line(text[:ERROR_CHARS_MAX])
        current_request.replacement_reason = (
            f"its handler asked to be replaced{text and ': '}{text}"
        )


class Handler:
    """The user's function or class that answers requests, loaded and ready to be called."""

    def __init__(
        self,
        call: Callable[[Any], Any],
        close: Callable[[], object] | None,
        *,
        is_batch_handler: bool = False,
        never_returns: bool = False,
        methods: "Mapping[str, Handler] | None" = None,
        uses_event_loop: bool = False,
        limits: TaskLimits = NO_LIMITS,
    ) -> None:
        self.call = call
        """The user's function, wrapped so that it takes a request and returns the result. A caller
        that bypasses ``handle`` must set ``current_request.make_current`` itself."""
        self.call_async: Callable[[Any], Any] | None = None
        """For an async handler: like ``call``, but it returns the coroutine or async generator
        without running it. A worker with ``--concurrency`` awaits that itself. None for a plain
        handler."""
        self._close = close
        self.is_batch_handler = is_batch_handler
        """True if the handler takes a list of requests and returns a list of results."""
        self.never_returns = never_returns
        """True if the user's function has no statement that returns a value. A result of None then
        means that the work is done, and not that the request was declined."""
        self.methods = methods = methods or {}
        """The handler of each route, if the user's class has a method for each route; else
        empty."""
        self.routes = [*self.methods]
        """The routes that the handler serves, unless the configuration names others."""
        self.uses_event_loop = uses_event_loop
        """True if any function of the handler is async."""
        self.limits = limits
        self.unpacks = False
        """True if the items of a request are the arguments of the user's function."""
        self.argument_counts = range(0)
        """The lengths at which ``call`` must get the several arguments of a client's call as an
        ``ArgumentList``. At any other length it gets a plain list."""
        self.validate_in_batch: Callable[[Any], Any] | None = None
        """For a ``batch()`` with ``@task(validate=True)``: a function that converts one request or
        raises BadRequest. Otherwise None."""
        self.has_try_timeout = any(one.limits.try_timeout_s for one in [self, *methods.values()])
        self.begin_stream: Callable[[Any], Any] | None = None
        """For a handler that yields: a function that takes a request and returns the generator, for
        a streamed result. ``call`` returns a list of all chunks instead. None for other handlers.
        """
        self.take_chunk: Callable[[Any], Any] = next
        """A function that returns the next chunk of a generator, within the handler's
        ``try_timeout``."""
        self.stream: Any = None
        """The ``GeneratorStream`` of the streamed result that this worker is sending, or None."""
        self.has_key = False
        """True in a worker with ``--key``. Such a worker may send every kind of empty reply,
        because each balancer that supports keys knows them all."""

    def for_route(self, route: str) -> "Handler":
        """Return the user's method that a request's route names, or else this handler."""
        return self.methods.get(route.rpartition("/")[2], self)

    def handle(self, request: Any, make_current: Callable[[], Current]) -> Any:
        """Call the handler and return its result. It may raise any exception.

        During the call, ``current()`` returns what ``make_current`` makes.
        """
        current_request.make_current = make_current
        try:
            return self.call(request)
        finally:
            current_request.make_current = None

    def end_stream(self) -> None:
        """Close the handler's generator, if it is in the middle of a streamed result."""
        stream = self.stream
        self.stream = None
        if stream is not None:
            stream.close()

    def close(self) -> None:
        """Call the handler's ``close()``, if it has one."""
        self.end_stream()
        if self._close is not None:
            self._close()


def build(spec: str) -> tuple[Any, Any]:
    """Import the handler ``module:attribute``. Return it, and its instance if it is a class."""
    target = import_handler(spec)
    return target, target() if isinstance(target, type) else None


def load(spec: str, built: tuple[Any, Any] | None = None, *, keeps_limits: bool = True) -> Handler:
    """Import the handler ``module:attribute``, call its ``setup()``, and return it ready for use.

    ``built`` is the result of an earlier ``build``, which saves the import. If ``keeps_limits`` is
    False, the ``try_timeout`` and ``retries`` of ``@task`` are ignored. Raises what
    ``import_handler``, the constructor or ``setup()`` raises, and UnknownHandler if
    ``@task(validate=True)`` cannot be applied.
    """
    target, instance = built or build(spec)
    if not isinstance(target, type):
        handler = _load_call(target, None, keeps_limits)
        if limits_of(target) is not None or handler.unpacks:
            handler.routes = [spec.rpartition(":")[2].rpartition(".")[2]]
        return handler
    routes = routes_of(target)
    setup = getattr(instance, "setup", None)
    if setup is not None:
        _awaited(setup)()
    close = getattr(instance, "close", None)
    if routes:
        handler = _load_methods(instance, routes, close, keeps_limits)
    else:
        handler = _load_call(instance, close, keeps_limits)
    handler.uses_event_loop |= is_async(setup) or is_async(close)
    return handler


def _load_call(target: Any, close: Callable[[], object] | None, keeps_limits: bool) -> Handler:
    """Wrap a user's function, or an instance with ``__call__`` or ``batch``, in a Handler."""
    is_batch_handler = takes_batches(target)
    call = target.batch if is_batch_handler else target
    limits = (limits_of(call) if keeps_limits else None) or NO_LIMITS
    parameters = None if is_batch_handler else parameters_of(call)
    counts = range(0) if is_batch_handler or parameters else counts_to_spread(call)
    adapted = call if is_batch_handler else taking_requests(call, parameters, spreads=bool(counts))
    run = _awaited(call, through=adapted)
    handler = Handler(
        _limited(run, limits),
        close and _awaited(close),
        is_batch_handler=is_batch_handler,
        never_returns=never_returns_a_value(call),
        uses_event_loop=is_async(call) or yields_async(call),
        limits=limits,
    )
    mention_options(call, gets_whole_request=parameters is None and not is_batch_handler)
    handler.argument_counts = counts
    handler.unpacks = parameters is not None
    handler.validate_in_batch = batch_validator(call) if is_batch_handler else None
    if handler.uses_event_loop:
        handler.call_async = _limited(adapted, limits._replace(try_timeout_s=None))
    if yields(call) and not is_batch_handler:
        _prepare_streams(handler, run, limits)
    return handler


def _prepare_streams(handler: Handler, run: Callable[[Any], Any], limits: TaskLimits) -> None:
    """Set up a handler that yields: a normal call gets a list of all it yields, and a streaming
    call gets one value at a time."""
    handler.call = _limited(collecting(run), limits)
    handler.begin_stream = run if limits.retries is None else _within_retries(run, limits.retries)
    if limits.try_timeout_s is not None:
        handler.take_chunk = _within_try_timeout(next, limits.try_timeout_s)


def _load_methods(
    instance: Any, routes: Sequence[str], close: Callable[[], object] | None, keeps_limits: bool
) -> Handler:
    def refuse(request: Any) -> None:
        # The request names no method of this class. Decline it instead of failing it: during a
        # reload, a worker with newer code may already have the method.
        raise Decline

    methods = {route: _load_call(getattr(instance, route), None, keeps_limits) for route in routes}
    return Handler(
        refuse,
        close and _awaited(close),
        methods=methods,
        uses_event_loop=any(method.uses_event_loop for method in methods.values()),
    )


def _awaited(
    call: Callable[..., Any], through: Callable[..., Any] | None = None
) -> Callable[..., Any]:
    """Return a plain function that calls ``call`` and, if ``call`` is async, waits for its result.

    If ``through`` is given, it is a wrapper around ``call``, and is called in its place.
    """
    if not is_async(call):
        return through or call
    # Imported here, because it takes a worker 50 ms to import asyncio.
    from balancer.worker.async_handlers import run_async

    return run_async(through or call)


def _limited(call: Callable[[Any], Any], limits: TaskLimits) -> Callable[[Any], Any]:
    """Wrap a function so that the ``try_timeout`` and ``retries`` of its ``@task`` apply."""
    if limits.try_timeout_s is not None:
        call = _within_try_timeout(call, limits.try_timeout_s)
    return call if limits.retries is None else _within_retries(call, limits.retries)


def _within_try_timeout(call: Callable[[Any], Any], timeout_s: float) -> Callable[[Any], Any]:
    def call_within_try_timeout(request: Any) -> Any:
        current_request.task_ends_at = time.monotonic() + timeout_s
        current_request.set_task_timer(timeout_s)
        try:
            return call(request)
        finally:
            current_request.set_task_timer(0)
            current_request.task_ends_at = None

    return call_within_try_timeout


def _within_retries(call: Callable[[Any], Any], retries: int) -> Callable[[Any], Any]:
    def call_within_retries(request: Any) -> Any:
        if current().earlier_runs <= retries:
            return call(request)
        why = f"request {current().id!r} is not run again, because its task has retries={retries}"
        print(why, file=sys.stderr)
        # Decline the request instead of failing it. An error would become the client's answer,
        # although an earlier worker may still be running the request, and may only be slow.
        raise Decline

    return call_within_retries


def collecting(call: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap a generator function in a function that returns a list of all that it yields. If the
    generator returns a value without having yielded, the wrapper returns that value instead."""

    def call_and_collect(request: Any) -> Any:
        result = call(request)
        if not isinstance(result, GeneratorType | AsyncGeneratorType):
            return result
        chunks: list[Any] = []
        iterator = iterator_of(result)
        try:
            while True:
                chunks.append(next(iterator))
        except StopIteration as end:
            if end.value is not None and chunks:
                mention_dropped_value(iterator)
            return chunks if end.value is None or chunks else end.value

    return call_and_collect


def mention_dropped_value(generator: Any) -> None:
    """Warn that a generator has yielded chunks and then returned a value, which no client gets. The
    warning is logged once for each function."""
    name = generator.__qualname__
    if name not in _with_dropped_values:
        _with_dropped_values.add(name)
        text = f"{name} returned a value after its first chunk; that value is dropped: yield it"
        log_error(text, level="warning")


_with_dropped_values: set[str] = set()


def iterator_of(generator: Any) -> Iterator[Any]:
    """Return an iterator over what a generator or an async generator yields."""
    if isinstance(generator, GeneratorType):
        return generator
    # Imported here, because it takes a worker 50 ms to import asyncio.
    from balancer.worker.async_handlers import chunks_of

    return chunks_of(generator)
