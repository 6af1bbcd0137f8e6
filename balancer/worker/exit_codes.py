"""The exit codes of a worker and of its supervisor."""

EXIT_BAD_ARGUMENTS = EXIT_UNKNOWN_HANDLER = 2
EXIT_BOOT_ERROR = 3
