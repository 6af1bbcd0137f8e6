"""Log the errors of user code: print each one once, and pass it to ``logging``.

The worker prints an error itself, so no configuration of ``logging`` can hide it. Files, Sentry and
their like get it from the logger ``balancer.worker``.
"""

import os
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

from balancer.process.output_records import OutputRecord
from balancer.text.printable_text import printable_block, printable_line
from balancer.worker.logs import records_to_parent
from balancer.worker.logs.exception_text import describe, format_traceback


def log_error(
    what: str,
    error: BaseException | None = None,
    request: str | None = None,
    *,
    level: str = "error",
    is_printed_elsewhere: bool = False,
    stack: str = "",
) -> None:
    """Log ``what`` went wrong, with the exception and the id of its request. Never raise: user
    code may have closed stderr or set up a handler that fails, and the reply must still be sent.
    ``stack`` is the traceback as text, if the caller has it, because formatting is slow."""
    if not is_printed_elsewhere:
        with suppress(Exception):
            text = what if error is None else f"{what}: {stack or format_traceback(error)}"
            _print(OutputRecord(printable_block(text), level, request))
    if "logging" in sys.modules:  # else nothing listens, and the import would only take time
        with suppress(Exception):
            from balancer.worker.logs.logging_bridge import pass_to_logging

            text = what if error is None else f"{what}: {printable_line(describe(error))}"
            pass_to_logging(text, level, error, request)


def _print(record: OutputRecord) -> None:
    if records_to_parent.is_on:
        records_to_parent.write(record)
    else:
        sys.stderr.write(for_stderr(record.text, record.level))
        sys.stderr.flush()


def for_stderr(text: str, level: str) -> str:
    """Return whole lines, with their priority if they end in systemd's journal."""
    if "JOURNAL_STREAM" in os.environ:
        from balancer.process import systemd  # it imports socket, which is slow to load

        if systemd.JOURNAL_VARIABLE in os.environ or systemd.is_journal():
            return systemd.with_priority(text, level)
    return f"{text}\n"


def switch_to_json(find_id: Callable[[], str]) -> None:
    """Write errors, uncaught exceptions and what ``logging`` prints as records from now on."""
    records_to_parent.switch_on(find_id)
    if "logging" in sys.modules:
        _import_bridge()
    else:
        sys.meta_path.insert(0, _LoggingFinder())


def _import_bridge() -> None:
    import_module("balancer.worker.logs.logging_bridge")


class _LoggingFinder:
    """Imports the bridge right after ``logging``. A handler that does not log waits for neither."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == "logging" else None
        if spec is not None and spec.loader is not None:
            run = spec.loader.exec_module

            def run_and_import_bridge(module: ModuleType) -> None:
                run(module)
                _import_bridge()

            spec.loader.exec_module = run_and_import_bridge  # type: ignore[method-assign]
        return spec
