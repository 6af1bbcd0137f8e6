"""The errors for an operating system or a Python that the product cannot run on."""

import sys

_MESSAGE = "failover-cluster does not support Windows: run it in WSL 2 or in a Linux container"
PYTHONS_TESTED = "3.11 to 3.15"


def refuse_windows(*, is_command: bool = False) -> None:
    """Raise ImportError on Windows. For a command, raise SystemExit instead, which prints one line
    and no traceback.

    Call this before importing a module that only Unix has, whose error would be less helpful.
    """
    if sys.platform == "win32":
        is_client_command = sys.argv[:1] == ["-m"] and "balancer.client" in sys.orig_argv
        raise SystemExit(_MESSAGE) if is_command or is_client_command else ImportError(_MESSAGE)


class UnsupportedPython(RuntimeError):
    """A private part of this Python does not work as the product assumes.

    The exception's argument says what is different in this Python. balancer/README.md lists the
    private parts that the product uses.
    """

    def __str__(self) -> str:
        python = f"{sys.implementation.name} {sys.version.split()[0]}"
        return (
            f"failover-cluster does not support this Python ({python}): {self.args[0]}. "
            f"Use Python {PYTHONS_TESTED}, or a newer failover-cluster"
        )
