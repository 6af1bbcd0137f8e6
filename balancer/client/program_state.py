"""Tell whether the program is failing, and so must not be held up by its unfinished calls."""

import sys
import threading


def has_crashed() -> bool:
    """Return True if an exception has ended the program. Ask only while the program exits, because
    notebooks and test runners also store an exception here and go on."""
    return hasattr(sys, "last_exc") and not hasattr(sys, "ps1")


def is_failure(error: BaseException | None) -> bool:
    """Return True for any exception except that of ``sys.exit(0)``, which reports success."""
    return error is not None and not (isinstance(error, SystemExit) and error.code in (0, None))


def is_failing() -> bool:
    """Return True if the caller is handling a failure, or is an exit handler after one."""
    main = threading.main_thread()
    is_exiting = threading.current_thread() is main and not main.is_alive()
    return is_failure(sys.exception()) or (is_exiting and has_crashed())
