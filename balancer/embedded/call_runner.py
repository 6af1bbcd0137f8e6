"""The handler in the workers of an ``Executor``: it runs whatever function it is sent."""

import os
import signal
import socket
from concurrent.futures import _base
from concurrent.futures.process import _ExceptionWithTraceback
from contextlib import closing
from multiprocessing import spawn
from time import perf_counter
from typing import Any

from balancer.embedded.call_journal import JournalWriter
from balancer.embedded.functions_by_value import initialize
from balancer.embedded.pickle_files import dumps_apart, loads_apart
from balancer.embedded.pickled_calls import dumps, dumps_scalar, loads
from balancer.launcher.worker_arguments import STOP_SIGNAL
from balancer.worker import fork_guard, handler_import
from balancer.worker.exception_text import describe

ADDRESS_VARIABLE = "FAILOVER_EXECUTOR"
"""Names the socket of the Executor that this worker belongs to."""
PID_BYTES = 8
STDOUT = 1
EXIT_CALLS_MAX = 75
"""The exit code of a worker that has run as many calls as it may."""
OUTCOMES_BYTES_MAX = 1024 * 1024
"""After this many bytes of outcomes, the rest of a group is left to another request."""


class CallRunner:
    """Runs pickled calls. Only an Executor's own cluster can use it, because
    pickled data can have this process run any code."""

    def setup(self) -> None:
        """Get ready as the Executor says. Raise RuntimeError if no Executor has started this."""
        address = os.environ.pop(ADDRESS_VARIABLE, None)
        if address is None:
            raise RuntimeError(
                "this handler runs pickled calls, so it serves only the cluster of an Executor: "
                "use balancer.Executor"
            )
        self._directory = os.path.dirname(address)
        start = loads(_fetch_start(address))
        if isinstance(start, BaseException):
            raise start
        main, self._calls_left, pickled_initializer = start
        _import_main(main)
        initializer, initargs = loads(pickled_initializer)
        if initializer is not None:
            _initialize(initializer, initargs)

    def __call__(self, group: list[Any]) -> list[Any]:
        """Run pickled calls, and return how many seconds they took, and their outcomes.

        The group begins with the path of its journal, which is empty if it has none. There may be
        fewer outcomes than calls: the others have not begun.
        """
        path, *calls = group
        began_at = perf_counter()
        outcomes: list[bytes] = []
        if not path:
            outcomes.append(self._run(calls[0]))
        else:
            with closing(JournalWriter(path)) as journal:
                latest, size_bytes = b"", 0
                for call in calls:
                    if size_bytes > OUTCOMES_BYTES_MAX or not journal.may_begin(latest):
                        break
                    latest = self._run(call)
                    outcomes.append(latest)
                    size_bytes += len(latest)
        return [perf_counter() - began_at, *outcomes]

    def _run(self, call: bytes) -> bytes:
        """Return the pickled result, or the exception with its traceback. End a child that the
        function has forked, because the further calls are not its own."""
        try:
            function, args, kwargs = _load(call)
            outcome = True, function(*args, **kwargs)
        # SystemExit, too, is the answer to the call and not the end of the worker.
        except BaseException as error:
            if isinstance(error, SystemExit) and not fork_guard.is_original[0]:
                raise
            outcome = False, _with_traceback(error)
        if not fork_guard.is_original[0]:
            os._exit(0)  # the function returned in a child that it forked
        function = args = kwargs = None  # the arguments may be large, and the result, too
        self._count()
        try:
            return dumps_scalar(outcome) or dumps_apart(outcome, self._directory)
        except BaseException as error:
            return dumps((False, _with_traceback(error)))

    def close(self) -> None:
        """End the process with a code that tells why, once its last answer is sent."""
        if self._calls_left == 0:
            raise SystemExit(EXIT_CALLS_MAX)

    def _count(self) -> None:
        """Stop this worker after the current call if it is the last one that it may run."""
        if self._calls_left is not None:
            self._calls_left -= 1
            if self._calls_left == 0:
                signal.raise_signal(STOP_SIGNAL)


def _fetch_start(address: str) -> bytes:
    """Return what the Executor says to each new worker. What this process prints then appears where
    the Executor's own process prints."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)
        connection.sendall(os.getpid().to_bytes(PID_BYTES, "little"))
        _, descriptors, _, _ = socket.recv_fds(connection, 1, 1)
        for descriptor in descriptors:
            os.dup2(descriptor, STDOUT)
            os.close(descriptor)
        with connection.makefile("rb") as stream:
            return stream.read()


def _import_main(preparation: dict[str, Any]) -> None:
    """Import the Executor's main module as ``__mp_main__``, as multiprocessing does."""
    handler_import.is_importing = True  # a script that starts clusters then raises an error
    try:
        spawn.prepare(preparation)
    finally:
        handler_import.is_importing = False


def _initialize(initializer: Any, initargs: Any) -> None:
    try:
        initialize(initializer, initargs)
    except BaseException:
        if _base.LOGGER.hasHandlers():  # otherwise the log of the cluster has it
            _base.LOGGER.critical("Exception in initializer:", exc_info=True)
        raise


def _load(call: bytes) -> Any:
    try:
        return loads_apart(call)
    except AttributeError as error:
        if "__mp_main__" in str(error):
            error.add_note(handler_import.GUARDED_NAME_HINT)
        raise


def _with_traceback(error: BaseException) -> Any:
    """Wrap the exception, so that it brings the text of its traceback as its cause. Leave out the
    frame of this module. If the exception could not be loaded, send its text."""
    traceback = error.__traceback__
    assert traceback is not None
    try:
        loads(dumps(error))
    except Exception:
        error = RuntimeError(f"{describe(error)} (which cannot be pickled)")
    return _ExceptionWithTraceback(error, traceback.tb_next or traceback)
