"""Run the supervisor of a remote worker. A worker that is started with ``--key`` or
``--log-format json`` replaces itself with this program.

The first argument holds the worker's options as JSON. The other arguments are the command that
starts the worker.
"""

import signal
import sys
from contextlib import closing
from functools import partial

from balancer.launcher.remote.connections import PeerConnections
from balancer.launcher.remote.json_log import JsonLog, WorkerLog, run_worker
from balancer.launcher.remote.several_workers import ParentLink, SeveralWorkers
from balancer.launcher.remote.supervisor import (
    LaunchedSupervisor,
    Supervisor,
    end_by_signal,
    log,
    send_report,
)
from balancer.protocol.net.keys.key_file import KeyFile, KeyFileError
from balancer.protocol.net.listener import CannotBind, Listener
from balancer.system.process.worker_protocol import EXIT_BAD_ARGUMENTS, EXIT_BOOT_ERROR
from balancer.worker.options import WorkerOptions


def main() -> int:
    """Run the worker or workers, and return the exit code. If the exit code is negative, which
    means that a signal has killed the worker, end this process by the same signal."""
    options = WorkerOptions.from_json(sys.argv[1])
    if options.has_siblings:
        code = _supervise(options, ParentLink())
    elif options.count > 1:
        code = SeveralWorkers(options, sys.argv[2:]).run()
    elif options.log_format == "json":
        with closing(JsonLog(options)) as json_log:
            has_key = options.key is not None
            code = _supervise(options, json_log) if has_key else run_worker(sys.argv[2:], json_log)
    else:
        code = _supervise(options, None)
    if code < 0:
        end_by_signal(-code)
    return code


def _supervise(options: WorkerOptions, json_log: WorkerLog | None) -> int:
    """Serve until a signal, or until the first start of the worker fails. Return the exit code."""
    write = log if json_log is None else json_log.write
    assert options.key is not None
    try:
        keys, listener = KeyFile(options.key), Listener(options.bind)
    except (KeyFileError, CannotBind) as error:
        if options.launcher_fd is None:
            write(f"error: {error}", "error")
        else:
            report = {"event": "boot_error", "error": str(error), "traceback": str(error)}
            send_report(options.launcher_fd, report)
        return EXIT_BOOT_ERROR if isinstance(error, CannotBind) else EXIT_BAD_ARGUMENTS
    kind = Supervisor if options.launcher_fd is None else LaunchedSupervisor
    supervisor = kind(options, sys.argv[2:], listener.address, json_log)
    loop = supervisor.loop
    if isinstance(json_log, ParentLink):
        supervisor.on_first_ready = partial(json_log.send, "ready")
    supervisor.attach()
    supervisor.start()
    # A parent process may have started this one with SIGTERM blocked.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    # A kill order is a balancer's request to kill a hung worker. If the worker runs on Dask, our
    # parent process inside the Dask worker does the killing, so we accept no such orders.
    on_kill_order = supervisor.on_kill_order if kind is Supervisor else None
    connections = PeerConnections(
        loop,
        listener,
        lambda: supervisor.paths(keys.secrets()),
        partial(write, level="warning"),
        on_kill_order,
        has_lanes=options.concurrency > 1,
        greeting=supervisor.greeting,
        watch_end=supervisor.watch_end,
        answer_exit=supervisor.last_exit.answer,
    )
    supervisor.on_worker_closed = connections.on_worker_closed
    keys.watch(loop.after, write)
    while supervisor.exit_code is None:
        loop.turn()
    connections.finish(lambda: supervisor.delivers_until)
    return supervisor.exit_code


if __name__ == "__main__":
    sys.exit(main())
