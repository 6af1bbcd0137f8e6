"""Run the supervisor. ``python -m workers --key FILE`` replaces itself with this program.

The arguments are the worker's options as JSON, and the command that starts it.
"""

import json
import signal
import sys
from contextlib import suppress
from types import SimpleNamespace

from balancer.net.keys.key_file import KeyFile, KeyFileError
from balancer.net.listener import CannotBind, Listener
from balancer.process.event_loop import Loop
from balancer.remote.supervisor.connections import PeerConnections
from balancer.remote.supervisor.supervisor import (
    LaunchedSupervisor,
    Supervisor,
    end_by_signal,
    send_report,
)
from balancer.worker.exit_codes import EXIT_BAD_ARGUMENTS, EXIT_BOOT_ERROR


def main() -> int:
    """Serve until a signal, or until the first start of the worker fails. Return the exit code."""
    options = SimpleNamespace(**json.loads(sys.argv[1]))
    try:
        keys, listener = KeyFile(options.key), Listener(options.bind)
    except (KeyFileError, CannotBind) as error:
        if options.launcher_fd is None:
            _log(f"error: {error}")
        else:
            report = {"event": "boot_error", "error": str(error), "traceback": str(error)}
            send_report(options.launcher_fd, report)
        return EXIT_BOOT_ERROR if isinstance(error, CannotBind) else EXIT_BAD_ARGUMENTS
    loop = Loop()
    supervisor = _new_supervisor(loop, options, sys.argv[2:], listener.address)
    supervisor.start()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])  # a launcher has blocked it
    connections = PeerConnections(loop, listener, lambda: supervisor.paths(keys.secrets()), _log)
    keys.watch(loop.after, _log)
    while supervisor.exit_code is None:
        loop.turn()
    connections.finish()
    if supervisor.exit_code < 0:
        end_by_signal(-supervisor.exit_code)
    return supervisor.exit_code


def _new_supervisor(
    loop: Loop, options: SimpleNamespace, command: list[str], address: str
) -> Supervisor:
    name = options.name or options.handler
    if options.launcher_fd is not None:
        launched = LaunchedSupervisor(loop, command, name, address, _log)
        launched.attach(options.launcher_fd, options.launcher_pid, options.stop_signal)
        return launched
    supervisor = Supervisor(loop, command, name, address, _log)
    supervisor.handle_signals()
    _log(f"worker {name} listens on {address}")
    return supervisor


def _log(text: str) -> None:
    with suppress(OSError):  # the terminal or the pipe may be closed
        sys.stderr.write(f"{text}\n")
        sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main())
