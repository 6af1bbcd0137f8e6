"""Run one saved request in this process, which ``command.py`` has started as a worker is started.

The arguments are flags, ``--``, the descriptor of the request's file, and the import path.
"""

import faulthandler
import inspect
import os
import pdb
import sys
from bdb import BdbQuit
from contextlib import closing
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

from balancer.cli.arguments import BAD_CONFIGURATION, FAILED, INTERRUPTED, OK
from balancer.cli.replay.saved_request import SavedRequest, read_file
from balancer.client.call import PackedRequest
from balancer.config.config_error_and_checks import ConfigError
from balancer.config.loading import from_options
from balancer.embedded.local_handlers import LocalHandlers
from balancer.errors import outcome
from balancer.maps.journal.source_text import file_of, is_users
from balancer.router.clients.failed_requests import EXCEPTION
from balancer.system.process.worker_protocol import ONLY_POOL_VARIABLE
from balancer.system.script_arguments import take_argv
from balancer.system.text.printable_text import printable_line, quoted
from balancer.worker.loading.handler_import import UnknownHandler, import_object
from balancer.worker.logs.exception_text import format_traceback

DAY_S = 24 * 3600
"""The request's time limit, which must outlast a session in the debugger."""


class _FromOutside(PackedRequest):
    wants_types = False


def main() -> int:
    end = sys.argv.index("--")
    flags, (descriptor, *import_path) = sys.argv[:end], sys.argv[end + 1 :]
    saved = read_file(int(descriptor))
    handler, debugger = str(saved.handler), pdb.Pdb(nosigint=True) if "--pdb" in flags else None
    sys.path[:0] = import_path
    sys.argv = take_argv() or [handler.partition(":")[0]]
    os.environ.pop(ONLY_POOL_VARIABLE, None)
    faulthandler.enable(c_stack=False)  # The cluster's log has that, and it would fill the screen.
    try:
        if "--trusted" not in flags:
            _refuse_foreign(handler.partition(":")[0], handler)
        about = f"request {saved.request} ({saved.failure}) with {handler}"
        print(printable_line(f"this is a real run, with all its effects: {about}"), file=sys.stderr)
        if "--trusted" not in flags and ":" in handler:  # The module may have imported that name.
            _refuse_foreign(str(getattr(import_object(handler), "__module__", None)), handler)
        return _run(saved, debugger)
    except (ConfigError, UnknownHandler) as error:
        print(f"error: {error}", file=sys.stderr)
        return BAD_CONFIGURATION
    except BdbQuit:
        return FAILED
    except (Exception, KeyboardInterrupt) as error:
        frames = getattr(getattr(error, "reply", None), "frames", None)
        if not hasattr(error, "reply"):  # The handler could not load, or Ctrl-C has ended a hang.
            print(format_traceback(error).rstrip("\n"), file=sys.stderr)
            frames = error.__traceback__
        elif frames is None:
            print(error, file=sys.stderr)
        if debugger is not None and frames is not None:
            pdb.post_mortem(frames)
        return INTERRUPTED if isinstance(error, KeyboardInterrupt) else FAILED


def _refuse_foreign(module: str, handler: str) -> None:
    """Raise ConfigError unless a module is the user's own, and lies below the current directory. A
    file from a bug report could otherwise name any function, such as ``os:system``."""
    file = file_of(module)
    if not (file and is_users(module) and Path(os.path.abspath(file)).is_relative_to(Path.cwd())):
        raise ConfigError(
            f"the file names the handler {quoted(handler)}, which is not your code below the "
            "current directory: change to your project, or name the handler with --handler"
        )


def _run(saved: SavedRequest, debugger: pdb.Pdb | None) -> int:
    """Print the result. Raise the error of the request, as a client does."""
    pool = {"handler": saved.handler, **({"routes": [saved.route]} if saved.route else {})}
    config = from_options([pool], {"on_empty": "answer", "max_body": "1GiB", "deadline": DAY_S})
    kind = PackedRequest if saved.is_for_python else _FromOutside
    request = kind(saved.payload, DAY_S, once=True, route=saved.route)
    with closing(LocalHandlers(config, ())) as handlers:
        handlers.request_name = saved.request
        if debugger is not None and saved.failure != EXCEPTION:
            _stop_at_first_line(debugger, handlers.function_for(saved.route))
        if saved.is_stream:
            for chunk in handlers.stream(request):
                print(repr(chunk))
        else:
            print(repr(outcome(handlers.send(request), return_exceptions=False)))
    return OK


def _stop_at_first_line(debugger: pdb.Pdb, function: Any) -> None:
    while isinstance(function := inspect.unwrap(function), partial):
        function = function.func
    code = getattr(function, "__code__", None) or getattr(function.__call__, "__code__", None)

    def trace(frame: FrameType, event: str, _: Any) -> Any:
        if event == "line":
            debugger.set_trace(frame)
        return trace if event == "call" and frame.f_code is code else None

    sys.settrace(trace)


if __name__ == "__main__":
    sys.exit(main())
