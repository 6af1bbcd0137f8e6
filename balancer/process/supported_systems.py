"""The errors for an operating system or a Python that the product cannot run on."""

import sys

_MESSAGE = "failover-cluster does not support Windows: run it in WSL 2 or in a Linux container"
PYTHONS_TESTED = "3.11 to 3.15"


def refuse_windows(*, is_command: bool = False) -> None:
    """Refuse to run on Windows: raise ImportError, or SystemExit with one line for a command.

    Call it before the import of a Unix module fails with a less helpful error.
    """
    if sys.platform == "win32":
        is_client_command = sys.argv[:1] == ["-m"] and "balancer.client" in sys.orig_argv
        raise SystemExit(_MESSAGE) if is_command or is_client_command else ImportError(_MESSAGE)


class UnsupportedPython(RuntimeError):
    """A private part of this Python does not work as the product assumes.

    "How it works" lists these parts. The argument says what is different in this Python.
    """

    def __str__(self) -> str:
        python = f"{sys.implementation.name} {sys.version.split()[0]}"
        return (
            f"failover-cluster does not support this Python ({python}): {self.args[0]}. "
            f"Use Python {PYTHONS_TESTED}, or a newer failover-cluster"
        )
