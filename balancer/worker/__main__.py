"""One worker process, from its start to its exit: ``failover-cluster worker HANDLER --bind ADDR``.

With ``--check`` in place of ``--bind`` it only imports the handler. Exit codes: 0 stopped by
a signal or checked, 2 no such handler or bad arguments, 3 the handler or its socket could not be
set up, 4 the handler asked to be replaced. With ``--key`` the process becomes a supervisor, which
starts this program again.

SIGTERM stops it, unless its launcher has named another signal for that. A service manager sends
SIGTERM to all processes at once, and accepted requests still need their workers.
"""

import argparse
import atexit
import contextlib
import faulthandler
import gc
import json
import os
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

import zmq

from balancer.process import parent_death
from balancer.process.memory_allocator import keep_freed_memory
from balancer.text.app_names import without_arguments
from balancer.text.printable_text import quoted, short_message
from balancer.text.units import parse_duration_s, parse_size_bytes
from balancer.wire.size_limits import LANES_MAX
from balancer.worker.exception_text import describe, format_traceback
from balancer.worker.exit_codes import EXIT_BOOT_ERROR, EXIT_SPOILT, EXIT_UNKNOWN_HANDLER
from balancer.worker.finalizers import end_forked_worker, end_fresh_worker
from balancer.worker.handler import Handler, build, current_request, load, set_alarm
from balancer.worker.loading.handler_import import (
    UnguardedScript,
    UnknownHandler,
    import_handler,
    takes_batches,
)
from balancer.worker.loading.project_modules import HiddenModule, install
from balancer.worker.recycling import RecycleLimits
from balancer.worker.request_loop import WorkerSetup, serve
from balancer.worker.sockets.inbox import Inbox, Poll
from balancer.worker.sockets.rep_socket import RepSocket
from balancer.worker.stop_signal import StopSignal, ignore_handled_signals, set_signal_handler

if TYPE_CHECKING:  # most workers have no lanes
    from balancer.worker.lanes.router import LaneSetup

MAX_BODY_BYTES = 16 * 1024 * 1024
ALARM_DELAY_S = 1.0
"""The balancer enforces the limit of a task. If it is down, an alarm does so this much later."""


class CannotListen(Exception):
    """Raised after the reason was reported to the launcher."""


class LauncherPipe:
    """Reports the worker's state to the process that started it, as JSON lines, or on stderr."""

    def __init__(self, fd: int | None) -> None:
        self._fd = fd

    def report(self, event: str, text: str, **fields: str) -> None:
        """Report an event such as "ready": as JSON to the launcher, or as ``text`` on stderr."""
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

    def report_spoilt(self, why: str) -> None:
        """Report that this process ends now at its handler's request, and needs a replacement."""
        # A supervisor and an engine log only the output of the worker.
        with contextlib.suppress(Exception):  # user code may have closed stderr
            print(f"the worker ends: {why}", file=sys.stderr, flush=True)
        if self._fd is not None:
            self.request_recycling(why, ends="now")

    def report_sigterm(self) -> None:
        """Report a SIGTERM to the launcher, which replaces this worker unless the whole cluster
        stops."""
        self.request_recycling("it got SIGTERM", signal="SIGTERM")


def main() -> int:
    """Run the worker; the result is its exit code."""
    options = _parse_arguments()
    if options.key is not None and options.bind and options.private_dir is None:
        _become_supervisor(options)
    if options.app:  # its import may change these
        options.start = os.getcwd(), dict(os.environ), sys.orig_argv[1:]
    # SIGABRT is how a worker that hangs is asked for its stack, even where C code holds the GIL.
    faulthandler.enable(all_threads=True)
    _handle_signals(options)
    atexit.register(ignore_handled_signals)  # the first one runs last
    atexit.register(end_forked_worker if options.fork_workers else end_fresh_worker)
    keep_freed_memory()
    _look_first_in(options.import_path or [os.getcwd()])
    # User code that reads the command line when it is imported finds no option of ours.
    sys.argv = [options.handler.partition(":")[0]]
    built = None
    if options.fork_workers:
        options, built = _fork_from_template(options)
    _tie_to_launcher(options.launcher_fd, options.launcher_pid)
    launcher = LauncherPipe(options.launcher_fd)
    try:
        if options.check:
            _check(options, launcher)
            return 0
        began_at = time.monotonic()
        built = built or _build(options)
        options.load_ms = f"{(time.monotonic() - began_at) * 1000:.0f}"
        _refuse_batches_in_lanes(built[0], options)
        handler = None if options.app else load(options.handler, built)
    except (UnknownHandler, HiddenModule, UnguardedScript) as error:
        launcher.report("unknown_handler", f"error: {error}", error=str(error))
        return EXIT_UNKNOWN_HANDLER
    # Whatever user code raises here is a failed start, SystemExit too.
    except BaseException as error:
        return _report_boot_error(launcher, error)
    if options.concurrency > 1:
        current_request.has_lanes = True
        current_request.set_task_timer = lambda seconds: None  # the balancer cancels such a task
    elif options.balancer_can_kill:
        current_request.set_task_timer = partial(set_alarm, delay_s=ALARM_DELAY_S)
    # Not before user code was imported: a context does not survive a fork.
    with zmq.Context() as context:
        if handler is None:
            return _run_app(built[0], context, options, launcher)
        return _run_handler(handler, context, options, launcher)


def _build(options: argparse.Namespace) -> tuple[Any, Any]:
    """Run the user's code that preloaded workers share: import the handler or the application."""
    if not options.app:
        return build(options.handler)
    from balancer.worker.app import loading  # most workers need none of this

    if options.import_in_loop:
        return loading.import_in_event_loop(options.handler, options.import_in_loop), None
    try:
        return loading.import_app(options.handler), None
    except Exception as error:
        if loading.lacks_event_loop(error) and not (options.template or options.fork_workers):
            _start_again_in_event_loop(options, loading.chosen_loop_module())
        raise


def _refuse_batches_in_lanes(target: Any, options: argparse.Namespace) -> None:
    if options.concurrency > 1 and not options.app and takes_batches(target):
        raise UnknownHandler(
            f"{options.handler} has batch(), which takes its requests together: leave out "
            "--concurrency, and raise --batch-max for larger batches"
        )


def _start_again_in_event_loop(options: argparse.Namespace, loop_module: str) -> NoReturn:
    """Exec this program again, so that nothing is left of the import that has failed.

    The first import runs outside a loop, because ``asyncio.run`` and Django's queries need that.
    """
    print("the import needs a running event loop, so it starts again inside one", flush=True)
    if options.launcher_fd is not None:
        os.set_inheritable(options.launcher_fd, True)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])  # as the launcher starts us
    directory, environment, arguments = options.start
    os.chdir(directory)
    command = [sys.executable, *arguments, f"--import-in-loop={loop_module}"]
    os.execve(sys.executable, command, environment)


def _handle_signals(options: argparse.Namespace) -> None:
    """Keep the signals that are meant for the launcher from ending this process."""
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


def _fork_from_template(options: argparse.Namespace) -> tuple[argparse.Namespace, tuple[Any, Any]]:
    """Be a template process. Return only in a forked worker: its options, and the built handler."""
    from balancer.worker.template_process import serve_as_template

    parent_death.die_with_parent(options.launcher_pid)
    built, arguments, fd = serve_as_template(partial(_build, options), options.launcher_fd)
    own = _parse_arguments([*arguments, f"--launcher-fd={fd}"])
    own.launcher_pid = options.launcher_pid
    own.template = True
    _handle_signals(own)  # a fork resets them
    return own, built


def _become_supervisor(options: argparse.Namespace) -> None:
    """Exec the supervisor, which starts and restarts a worker that has ``--key``. The exec frees
    the memory of libzmq and of the worker's modules."""
    runner = os.path.join(os.path.dirname(parent_death.__file__), "run_module.py")
    module = "balancer.remote.supervisor"
    supervisor = [sys.executable, "-P", runner, module, json.dumps(vars(options))]
    os.execv(sys.executable, [*supervisor, sys.executable, *sys.orig_argv[1:]])


def _freeze_what_is_loaded() -> None:
    """Exclude all objects that exist now, such as modules and models, from garbage collection
    until the process ends."""
    gc.collect()  # What is garbage by now would else stay, too.
    gc.freeze()


def _check(options: argparse.Namespace, launcher: LauncherPipe) -> None:
    began_at = time.monotonic()
    spec = options.handler
    fields = {}
    if options.template:
        from balancer.worker.template_process import Template

        template = Template(partial(_build, options))
        took_s = template.load_s
        fields = {"hazard": template.hazard, "left_out": template.left_out}
    else:
        target = _build(options) if options.app else import_handler(spec)
        _refuse_batches_in_lanes(target, options)
        took_s = time.monotonic() - began_at
    took_ms = f"{took_s * 1000:.0f}"
    text = f"{without_arguments(spec)} is usable: imported in {took_ms} ms"
    launcher.report("ready", text, import_ms=took_ms, **fields)


def _run_handler(
    handler: Handler, context: zmq.SyncContext, options: argparse.Namespace, launcher: LauncherPipe
) -> int:
    """Answer requests until the worker ends. Return the exit code."""
    has_alarm = handler.has_try_timeout and options.key is None and options.concurrency == 1
    poll = _prepare_for(handler, has_alarm=has_alarm)
    try:
        if options.concurrency > 1:
            from balancer.worker.async_handlers import process_loop  # slow to import
            from balancer.worker.lanes import functions

            listen = partial(_listen_with_lanes, handler, context, options, launcher)
            with closing(handler):
                process_loop().run(functions.serve(handler, listen))
                return _report_end(launcher)
        # The sockets close first: the balancer sees us gone before close() takes its time.
        with closing(handler), _listen(handler, context, options, launcher, poll) as setup:
            serve(setup, handler)
            return _report_end(launcher)
    except CannotListen:
        return EXIT_BOOT_ERROR


def _run_app(
    app: Any, context: zmq.SyncContext, options: argparse.Namespace, launcher: LauncherPipe
) -> int:
    """Answer HTTP requests until the worker ends. Return the exit code."""
    from balancer.worker.app.loading import serve_app, serve_app_in_lanes

    exit_code = None

    @contextmanager
    def listen(*poll: Poll | None) -> Iterator[Any]:
        nonlocal exit_code
        opener: Any = _listen if options.concurrency == 1 else _listen_with_lanes
        with opener(None, context, options, launcher, *poll) as setup:
            exit_code = 0
            yield setup
            exit_code = _report_end(launcher)

    try:
        serve = serve_app if options.concurrency == 1 else serve_app_in_lanes
        serve(app, listen, options.stop_grace)
    except CannotListen:
        return EXIT_BOOT_ERROR
    except BaseException as error:
        if exit_code is not None:
            raise
        return _report_boot_error(launcher, error)
    return exit_code or 0


@contextmanager
def _listen(
    handler: Handler | None,
    context: zmq.SyncContext,
    options: argparse.Namespace,
    launcher: LauncherPipe,
    poll: Poll | None,
) -> Iterator[WorkerSetup]:
    """Open the worker's sockets, and report that it is ready. Raise CannotListen if that fails."""
    with closing(_prepare_to_listen(options)) as stop, ExitStack() as sockets:
        inbox: Any
        if options.key is None:
            try:
                rep = RepSocket(context, options.bind, options.max_body)
                sockets.callback(rep.close)
                inbox = Inbox(rep, options.stream, options.max_body, stop, poll)
            except (zmq.ZMQError, OSError) as error:
                _report_boot_error(launcher, error)
                raise CannotListen from error
            sockets.callback(inbox.close)
            address = rep.endpoint
        else:
            from balancer.worker.sockets.keyed_inbox import KeyedInbox  # most workers have no key

            inbox = KeyedInbox(context, options.private_dir, options.max_body, stop, poll)
            sockets.callback(inbox.close)
            _listen_with_key(inbox, options.key, handler, launcher)
            address = options.bind
        _report_ready(handler, options, launcher, address)
        yield WorkerSetup(inbox, stop, options.max_body, _recycle_limits(options, launcher))


@contextmanager
def _listen_with_lanes(
    handler: Handler | None,
    context: zmq.SyncContext,
    options: argparse.Namespace,
    launcher: LauncherPipe,
) -> "Iterator[LaneSetup]":
    """Do the same as ``_listen``, for a worker with ``--concurrency``."""
    from balancer.worker.lanes.router import LaneSetup
    from balancer.worker.lanes.sockets import KeyedLaneSockets, LaneSockets

    with closing(_prepare_to_listen(options)) as stop, ExitStack() as stack:
        if options.key is None:
            sockets = stack.enter_context(closing(LaneSockets(stop)))
            try:
                address = sockets.bind(context, options.bind, options.max_body)
            except zmq.ZMQError as error:
                _report_boot_error(launcher, error)
                raise CannotListen from error
        else:
            sockets = KeyedLaneSockets(context, options.private_dir, options.max_body, stop)
            stack.callback(sockets.close)
            _listen_with_key(sockets, options.key, handler, launcher)
            address = options.bind
        _report_ready(handler, options, launcher, address)
        limits = options.concurrency, options.max_body, options.stop_grace
        recycling = _recycle_limits(options, launcher), launcher.request_recycling
        yield LaneSetup(sockets, stop, *limits, *recycling)


def _prepare_to_listen(options: argparse.Namespace) -> StopSignal:
    """End the start of the worker, and return the signal that stops it."""
    if not options.template:  # else the template has frozen what it loaded
        _freeze_what_is_loaded()
    stop_signals = {options.stop_signal}
    if options.launcher_fd is None:
        stop_signals.add(signal.SIGINT)
    return StopSignal(*stop_signals)


def _listen_with_key(
    inbox: Any, key_path: str, handler: Handler | None, launcher: LauncherPipe
) -> None:
    from balancer.net.keys.curve import Unprotected
    from balancer.net.keys.key_file import KeyFileError

    try:
        inbox.listen(key_path)
    except (KeyFileError, Unprotected, zmq.ZMQError) as error:
        launcher.report("boot_error", str(error), error=str(error), traceback=str(error))
        raise CannotListen from error
    for one in (handler, *handler.methods.values()) if handler else ():
        one.has_key = True


def _recycle_limits(options: argparse.Namespace, launcher: LauncherPipe) -> RecycleLimits | None:
    if options.max_requests is None and options.max_rss is None:
        return None
    return RecycleLimits(
        options.max_requests,
        options.max_rss,
        launcher.request_recycling,
        counts_shared=not options.template,
    )


def _report_end(launcher: LauncherPipe) -> int:
    """Report it if the handler has asked to be replaced. Return the exit code."""
    reason = current_request.spoilt_because
    if reason is None:
        return 0
    launcher.report_spoilt(f"its handler asked to be replaced{reason and ': '}{reason}")
    return EXIT_SPOILT


def _report_ready(
    handler: Handler | None, options: argparse.Namespace, launcher: LauncherPipe, address: str
) -> None:
    if options.stop_signal != signal.SIGTERM:
        set_signal_handler(signal.SIGTERM, launcher.report_sigterm)
    text = f"worker {options.name or without_arguments(options.handler)} is ready on {address}"
    fields = {"routes": " ".join(handler.routes)} if handler and handler.routes else {}
    if options.concurrency > 1:
        fields["lanes"] = str(options.concurrency)
    if options.describe:
        from balancer.worker.loading.descriptions import describe_handler  # inspect is slow to load

        fields["descriptions"] = describe_handler(options.handler)
    launcher.report("ready", text, endpoint=address, load_ms=options.load_ms, **fields)


def _prepare_for(handler: Handler, has_alarm: bool) -> Poll | None:
    """Make the signals that kill the worker print its stack first. For an async handler, return a
    ``select.poll()`` substitute that runs the event loop while it waits."""
    poll = None
    if handler.uses_event_loop:
        from balancer.worker import async_handlers  # slow to import

        for number in (signal.SIGABRT, signal.SIGALRM) if has_alarm else (signal.SIGABRT,):
            async_handlers.print_tasks_on(number)
        poll = async_handlers.poll_that_runs_the_loop()
    if has_alarm:
        # Print the stacks, then do what the signal did before: end the process.
        faulthandler.register(signal.SIGALRM, all_threads=True, chain=True)
    return poll


def _look_first_in(folders: list[str]) -> None:
    """Put these folders first on ``sys.path``, so that the handler is found. That must follow the
    import of this package, because they may hold another one called ``balancer``."""
    install()
    sys.path[:] = [*folders, *(folder for folder in sys.path if folder not in folders)]


def _report_boot_error(launcher: LauncherPipe, error: BaseException) -> int:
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


class _WorkerParser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        super().error(short_message(message))


def _parse_arguments(arguments: list[str] | None = None) -> argparse.Namespace:
    parser = _WorkerParser(
        prog="failover-cluster worker" if __name__ == "__main__" else "python -m workers",
        description="Run one worker until SIGTERM. It serves one handler on a ZeroMQ REP socket, "
        "for a cluster that has its address among the endpoints of a pool.",
    )
    parser.add_argument("handler", metavar="module:attribute", help="for example jobs:resize")
    help = "the handler is an ASGI or WSGI application, for a cluster that has --app"
    parser.add_argument("--app", action="store_true", help=help)
    task = parser.add_mutually_exclusive_group(required=True)
    help = "where the cluster connects: tcp://HOST:PORT or ipc://PATH; beyond loopback with --key"
    task.add_argument("--bind", metavar="ADDR", help=help)
    task.add_argument("--check", action="store_true", help="import the handler and end")
    task.add_argument("--fork-workers", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--template", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument(
        "--key",
        type=lambda path: os.path.abspath(os.path.expanduser(path)),
        metavar="FILE",
        help="the key file of the cluster: encrypt, allow any tcp address, restart after a hang",
    )
    parser.add_argument("--private-dir", metavar="DIR", help=argparse.SUPPRESS)
    parser.add_argument("--name", help="what this worker is called in its messages")
    help = "largest request or reply; give the --max-body of the cluster (default: 16MiB)"
    parser.add_argument(
        "--max-body", type=_size_bytes, default=MAX_BODY_BYTES, metavar="SIZE", help=help
    )
    help = "how many requests the worker takes at once (default: 1)"
    parser.add_argument("--concurrency", type=_lanes, default=1, metavar="N", help=help)
    parser.add_argument("--balancer-can-kill", action="store_true", help=argparse.SUPPRESS)
    help = "with --app: time for background tasks and the shutdown at a stop (default: %(default)s)"
    parser.add_argument(
        "--stop-grace", type=_duration_s, default="25s", metavar="DURATION", help=help
    )
    parser.add_argument("--import-in-loop", metavar="MODULE", help=argparse.SUPPRESS)
    parser.add_argument("--describe", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--stream", metavar="PATH", help=argparse.SUPPRESS)
    parser.add_argument("--max-requests", type=int, metavar="N", help=argparse.SUPPRESS)
    parser.add_argument("--max-rss", type=_size_bytes, metavar="SIZE", help=argparse.SUPPRESS)
    parser.add_argument(
        "--stop-signal", type=int, default=signal.SIGTERM, metavar="N", help=argparse.SUPPRESS
    )
    parser.add_argument("--import-path", action="append", metavar="DIR", help=argparse.SUPPRESS)
    parser.add_argument("--launcher-fd", type=int, metavar="N", help=argparse.SUPPRESS)
    parser.add_argument("--launcher-pid", type=int, metavar="P", help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    if options.bind is not None and (problem := _address_problem(options.bind, options.key)):
        parser.error(f"argument --bind: {quoted(options.bind)} {problem}")
    return options


def _address_problem(text: str, key: str | None) -> str:
    if key is not None:
        found = re.fullmatch(r"tcp://(?:\*|[\w.-]+|\[[\w:.%]+\]):(?:([0-9]{1,5})|\*)", text)
        is_valid = found is not None and int(found[1] or 0) <= 65535
        return "" if is_valid else "is not tcp://HOST:PORT, which --key needs"
    if re.fullmatch(r"ipc://.+|tcp://(127\.[0-9.]+|localhost|\[::1\]):([0-9]+|\*)", text):
        return ""
    from balancer.net.keys.key_file import KEY_COMMAND

    return (
        "is neither ipc://PATH nor tcp://127.0.0.1:PORT (workers listen locally without a key); "
        "add --key with a copy of the cluster's key file (if it has none yet, run "
        f"'{KEY_COMMAND}')"
    )


def _lanes(text: str) -> int:
    if not (text.isdecimal() and len(text) < 10 and 1 <= int(text) <= LANES_MAX):
        raise argparse.ArgumentTypeError(f"{quoted(text)} is not a number from 1 to {LANES_MAX}")
    return int(text)


def _duration_s(text: str) -> float:
    try:
        return parse_duration_s(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _size_bytes(text: str) -> int:
    try:
        size_bytes = parse_size_bytes(text.replace("_", ""))  # as ``int`` reads 1_000
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if size_bytes < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a number of bytes above 0")
    return size_bytes


if __name__ == "__main__":
    sys.exit(main())
