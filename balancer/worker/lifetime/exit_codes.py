"""The exit codes of a worker and of its supervisor."""

EXIT_BAD_ARGUMENTS = EXIT_UNKNOWN_HANDLER = 2
EXIT_BOOT_ERROR = 3
EXIT_SPOILT = 4
"""The handler has called ``replace_worker``. Not 0, so that a service manager restarts it."""
EXIT_UNWOUND = 5
"""Its supervisor has ended the attempt, and the handler has run its ``finally`` blocks."""
