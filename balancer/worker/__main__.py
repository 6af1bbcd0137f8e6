"""``python -m workers module:attr --bind ADDR``: one worker process, from its start to its exit.

With ``--check`` in place of ``--bind`` it only imports the handler. Exit codes: 0 stopped by
a signal or checked, 2 no such handler or bad arguments, 3 the handler or its socket could not be
set up.

SIGTERM stops it, unless its launcher has named another signal for that. A service manager sends
SIGTERM to all processes at once, and accepted requests still need their workers.
"""

import argparse
import contextlib
import faulthandler
import gc
import json
import os
import re
import signal
import sys
import time
from contextlib import closing

import zmq

from balancer import parent_death
from balancer.memory_allocator import keep_freed_memory
from balancer.worker.exception_text import describe, format_traceback
from balancer.worker.handler import Handler, load
from balancer.worker.handler_import import UnguardedScript, UnknownHandler, import_handler
from balancer.worker.inbox import Inbox, Poll
from balancer.worker.project_modules import HiddenModule, install
from balancer.worker.recycling import RecycleLimits
from balancer.worker.rep_socket import RepSocket
from balancer.worker.request_loop import serve
from balancer.worker.stop_signal import StopSignal, set_signal_handler

MAX_BODY_BYTES = 16 * 1024 * 1024
EXIT_UNKNOWN_HANDLER = 2
EXIT_BOOT_ERROR = 3


class Launcher:
    """Report to the launcher in JSON lines on ``fd``, or to a user on stderr."""

    def __init__(self, fd: int | None) -> None:
        self._fd = fd

    def report(self, event: str, text: str, **fields: str) -> None:
        """Report the event with its fields; ``text`` is what a person reads instead."""
        if self._fd is None:
            print(text, file=sys.stderr, flush=True)
            return
        line = json.dumps({"event": event, **fields}, ensure_ascii=False) + "\n"
        with open(self._fd, "wb", closefd=False) as stream:
            stream.write(line.encode("utf-8", "backslashreplace"))

    def request_recycling(self, why: str, **fields: str) -> None:
        # User code may have closed this descriptor; then the report is lost.
        with contextlib.suppress(OSError):
            self.report("worn", f"worn: {why}", why=why, **fields)

    def report_sigterm(self) -> None:
        """Ask for another worker, if this one alone got the signal."""
        self.request_recycling("it got SIGTERM", signal="SIGTERM")


def main() -> int:
    """Run the worker; the result is its exit code."""
    options = _parse_arguments()
    # SIGABRT is how a worker that hangs is asked for its stack, even where C code holds the GIL.
    faulthandler.enable(all_threads=True)
    if options.launcher_fd is not None:
        # Ctrl-C at a terminal reaches all processes; the launcher decides when each stops.
        set_signal_handler(signal.SIGINT, lambda: None)
    if signal.getsignal(signal.SIGQUIT) is signal.SIG_IGN:
        # A shell ignores it for a background job. What a handler starts would inherit that.
        set_signal_handler(signal.SIGQUIT, lambda: None)
    if options.stop_signal != signal.SIGTERM:
        # What waits for this worker is served all the same.
        set_signal_handler(signal.SIGTERM, lambda: None)
    # The launcher starts us with it blocked, so that it cannot come before this line.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    keep_freed_memory()
    _tie_to_launcher(options.launcher_fd, options.launcher_pid)
    launcher = Launcher(options.launcher_fd)
    _look_first_in(options.import_path or [os.getcwd()])
    # User code that reads the command line when it is imported finds no option of ours.
    sys.argv = [options.handler.partition(":")[0]]
    try:
        if options.check:
            _check(options.handler, launcher)
            return 0
        handler = load(options.handler)
    except (UnknownHandler, HiddenModule, UnguardedScript) as error:
        launcher.report("unknown_handler", f"error: {error}", error=str(error))
        return EXIT_UNKNOWN_HANDLER
    # Whatever user code raises here is a failed start, SystemExit too.
    except BaseException as error:
        return _report_boot_error(launcher, error)
    _freeze_what_is_loaded()
    return _run(handler, options, launcher)


def _freeze_what_is_loaded() -> None:
    """Have the collector never look again at modules and models: they stay to the end."""
    gc.collect()  # What is garbage by now would else stay, too.
    gc.freeze()


def _check(spec: str, launcher: Launcher) -> None:
    began_at = time.monotonic()
    import_handler(spec)
    took_ms = f"{(time.monotonic() - began_at) * 1000:.0f}"
    launcher.report("ready", f"{spec} is usable: imported in {took_ms} ms", import_ms=took_ms)


def _run(handler: Handler, options: argparse.Namespace, launcher: Launcher) -> int:
    stop_signals = {options.stop_signal}
    if options.launcher_fd is None:
        stop_signals.add(signal.SIGINT)
    # Not before user code was imported: a context does not survive a fork.
    with (
        zmq.Context() as context,
        closing(handler),
        closing(StopSignal(*stop_signals)) as stop,
    ):
        try:
            rep = RepSocket(context, options.bind, options.max_body)
        except zmq.ZMQError as error:
            return _report_boot_error(launcher, error)
        # Closed first: the balancer sees us gone before the handler's close() takes its time.
        # The context then waits until the last reply has left.
        with closing(rep):
            try:
                poll = _prepare_for_async(handler) if handler.uses_event_loop else None
                if handler.has_try_timeout:
                    # Print the stacks, then do what the signal did before: end the process.
                    faulthandler.register(signal.SIGALRM, all_threads=True, chain=True)
                inbox = Inbox(rep, options.stream, options.max_body, stop, poll)
            except OSError as error:
                return _report_boot_error(launcher, error)
            with closing(inbox):
                if options.stop_signal != signal.SIGTERM:
                    set_signal_handler(signal.SIGTERM, launcher.report_sigterm)
                text = f"worker {options.name or options.handler} is ready on {rep.endpoint}"
                routes = {"routes": " ".join(handler.routes)} if handler.routes else {}
                launcher.report("ready", text, endpoint=rep.endpoint, **routes)
                serve(inbox, handler, options.max_body, _recycle_limits(options, launcher))
    return 0


def _prepare_for_async(handler: Handler) -> Poll:
    from balancer.worker import async_worker  # Slow to import, and most handlers are not async.

    async_worker.print_tasks_on(signal.SIGABRT)
    if handler.has_try_timeout:
        async_worker.print_tasks_on(signal.SIGALRM)
    return async_worker.LoopPoll()


def _recycle_limits(options: argparse.Namespace, launcher: Launcher) -> RecycleLimits | None:
    if options.max_requests is None and options.max_rss is None:
        return None
    return RecycleLimits(options.max_requests, options.max_rss, launcher.request_recycling)


def _look_first_in(folders: list[str]) -> None:
    """Have the handler found there. The launcher starts us without them, because a folder that is
    called ``balancer`` would be taken for this package; by now this package is imported."""
    install()
    sys.path[:] = [*folders, *(folder for folder in sys.path if folder not in folders)]


def _report_boot_error(launcher: Launcher, error: BaseException) -> int:
    trace = format_traceback(error)
    launcher.report("boot_error", trace, error=describe(error), traceback=trace)
    return EXIT_BOOT_ERROR


def _tie_to_launcher(fd: int | None, pid: int | None) -> None:
    if pid is not None:
        parent_death.die_with_parent(pid)
    if fd is not None:
        # What the handler starts must not hold the launcher's socket open.
        os.set_inheritable(fd, False)
        parent_death.kill_group_on_hangup(fd)
        parent_death.watch(fd)


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m workers", description="Serve one handler on a REP socket until SIGTERM."
    )
    parser.add_argument("handler", metavar="module:attribute", help="for example workers.demo:echo")
    task = parser.add_mutually_exclusive_group(required=True)
    task.add_argument("--bind", type=_address, metavar="ADDR")
    task.add_argument("--check", action="store_true", help="import the handler and end")
    parser.add_argument("--name", help="what this worker is called in its messages")
    parser.add_argument("--max-body", type=_size_bytes, default=MAX_BODY_BYTES, metavar="BYTES")
    parser.add_argument("--stream", metavar="PATH", help=argparse.SUPPRESS)
    parser.add_argument("--max-requests", type=int, metavar="N", help=argparse.SUPPRESS)
    parser.add_argument("--max-rss", type=int, metavar="BYTES", help=argparse.SUPPRESS)
    parser.add_argument(
        "--stop-signal", type=int, default=signal.SIGTERM, metavar="N", help=argparse.SUPPRESS
    )
    parser.add_argument("--import-path", action="append", metavar="DIR", help=argparse.SUPPRESS)
    parser.add_argument("--launcher-fd", type=int, metavar="N", help=argparse.SUPPRESS)
    parser.add_argument("--launcher-pid", type=int, metavar="P", help=argparse.SUPPRESS)
    return parser.parse_args()


def _address(text: str) -> str:
    if not re.fullmatch(r"ipc://.+|tcp://(127\.[0-9.]+|localhost|\[::1\]):([0-9]+|\*)", text):
        raise argparse.ArgumentTypeError(
            f"{text!r} is neither ipc://PATH nor tcp://127.0.0.1:PORT (workers listen locally)"
        )
    return text


def _size_bytes(text: str) -> int:
    size_bytes = int(text)
    if size_bytes < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a number of bytes above 0")
    return size_bytes


if __name__ == "__main__":
    sys.exit(main())
