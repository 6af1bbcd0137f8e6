"""Tell whether the program is failing, and so must not be held up by its unfinished calls."""

import sys
import threading


def has_crashed() -> bool:
    """Return True if an exception has ended the program. Ask only while the program exits, because
    notebooks and test runners also store an exception here and go on."""
    return hasattr(sys, "last_value") and not hasattr(sys, "ps1")


def is_failing() -> bool:
    """Return True if the caller is handling an exception, or is an exit handler after one."""
    main = threading.main_thread()
    is_exiting = threading.current_thread() is main and not main.is_alive()
    return sys.exception() is not None or (is_exiting and has_crashed())
