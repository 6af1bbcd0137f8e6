"""Connect a worker to ``logging``, without a change to the user's configuration.

Importing this module wraps ``StreamHandler.emit``. All that ``logging`` prints passes through that
method, whenever and however it is configured. A log handler of our own on the root logger would not
do: it would make ``basicConfig`` do nothing, and ``dictConfig`` would remove it.

Log handlers that write to stdout or stderr behave differently:

- They skip the worker's errors, which the worker has printed itself.
- If the log is in JSON, they write their text as a record for the worker's parent process, with its
  level, its request and its fields.

A worker imports the script that has started its ``Cluster``, and so may open the same log files. If
that script logs the worker's errors to a file, the worker's own log handler for that file skips
them, so that they are not written twice.
"""

import logging
import os
import sys
from contextlib import suppress
from typing import Any

from balancer.system.process.output_records import OutputRecord, bounded, json_object_in
from balancer.system.text.printable_text import printable_block
from balancer.worker.logs import records_to_parent
from balancer.worker.logs.exception_text import format_traceback

LOGGER = "balancer.worker"
_STANDARD_ATTRIBUTES = {*vars(logging.LogRecord("", 0, "", 0, "", (), None)), "message", "asctime"}
_LEVELS = logging.CRITICAL, logging.ERROR, logging.WARNING, logging.INFO
_emit_as_text = logging.StreamHandler.emit


def pass_to_logging(
    text: str, level: str, error: BaseException | None, request: str | None
) -> None:
    """Pass an error that the worker has already printed to the logger ``balancer.worker``. The log
    record gets the request's id as its attribute ``request_id``."""
    logger = logging.getLogger(LOGGER)
    logger.disabled = False  # by default ``dictConfig`` disables each logger that it does not name
    number = logging.getLevelNamesMapping()[level.upper()]
    exc_info = None if error is None else (type(error), error, error.__traceback__)
    if logger.isEnabledFor(number):
        record = logger.makeRecord(LOGGER, number, __file__, 0, text, (), exc_info)
        # Set the attributes directly. Passing them as ``extra`` would raise if the user's record
        # factory sets the same attributes.
        vars(record).update(request_id=request, _is_printed=True)
        # Supply the traceback with its control characters escaped. It may quote a client's text,
        # which a formatter would print as it is.
        if error is not None:
            record.exc_text = printable_block(format_traceback(error))
        logger.handle(record)


def _emit(self: logging.StreamHandler[Any], record: logging.LogRecord) -> None:
    if hasattr(record, "_is_printed"):
        is_standard = self.stream in (sys.stdout, sys.stderr)
        if is_standard or _writes_to(self.stream, 1) or _writes_to(self.stream, 2):
            return
        if getattr(self, "baseFilename", None) in records_to_parent.files_of_program:
            return
    elif records_to_parent.is_on and _writes_to(self.stream, records_to_parent.STDERR):
        # If writing the record fails, go on to the original ``emit``. That either prints the text
        # or reports the mistake in the call of the logger.
        with suppress(Exception):
            records_to_parent.write(_output_record(record, self.format(record)))
            return
    _emit_as_text(self, record)


def _writes_to(stream: Any, descriptor: int) -> bool:
    try:
        return os.path.sameopenfile(stream.fileno(), descriptor)
    except AttributeError, OSError, TypeError, ValueError:
        # The stream is closed, or has no descriptor.
        return False


def _output_record(record: logging.LogRecord, text: str) -> OutputRecord:
    number = next((one for one in _LEVELS if record.levelno >= one), logging.DEBUG)
    request = None
    with suppress(RuntimeError):  # raised if no request is running
        request = records_to_parent.current_id()
    # Leave the raw message out of the fields. The user's formatter may remove secrets from it, so
    # only the formatted text may be shown.
    extra = {
        name: value
        for name, value in vars(record).items()
        if name not in _STANDARD_ATTRIBUTES and not name.startswith("_")
    }
    fields = json_object_in(text) or {"logger": record.name, **extra}
    return OutputRecord(text, logging.getLevelName(number).lower(), request, bounded(fields))


logging.StreamHandler.emit = _emit  # type: ignore[assignment,method-assign]
