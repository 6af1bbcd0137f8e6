"""The exit codes of a worker and of its supervisor."""

EXIT_BAD_ARGUMENTS = EXIT_UNKNOWN_HANDLER = 2
EXIT_BOOT_ERROR = 3
EXIT_ASKED_FOR_REPLACEMENT = 4
"""The handler has called ``replace_worker``. The code is not 0, so that a service manager restarts
the worker."""
EXIT_UNWOUND = 5
"""The worker's supervisor has ended the running attempt, and the handler has run its ``finally``
blocks."""
