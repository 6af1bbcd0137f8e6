"""Tell users of Windows that it is not supported, before an import of a Unix module fails."""

import sys

_MESSAGE = "failover-cluster does not support Windows: run it in WSL 2 or in a Linux container"


def refuse_windows(*, is_command: bool = False) -> None:
    """Refuse to run on Windows: raise ImportError, or SystemExit with one line for a command."""
    if sys.platform == "win32":
        is_client_command = sys.argv[:1] == ["-m"] and "balancer.client" in sys.orig_argv
        raise SystemExit(_MESSAGE) if is_command or is_client_command else ImportError(_MESSAGE)
