"""Pass a program's ``sys.argv`` to the workers of its ``Cluster``, in environment variables.

One variable may have only 128 KiB, so it goes in pieces.
"""

import os
import sys
lazy import json

_PREFIX = "FAILOVER_CLUSTER_ARGV_"
_PIECE_CHARACTERS = 30_000


def variables_with_argv() -> tuple[tuple[str, str], ...]:
    text = json.dumps(sys.argv, ensure_ascii=False, separators=(",", ":"), default=str)
    starts = range(0, len(text), _PIECE_CHARACTERS)
    return tuple((f"{_PREFIX}{at:09}", text[at : at + _PIECE_CHARACTERS]) for at in starts)


def take_argv() -> list[str]:
    """Return the arguments that this worker was given, if any, and remove their variables."""
    names = sorted(name for name in os.environ if name.startswith(_PREFIX))
    return json.loads("".join(map(os.environ.pop, names))) if names else []
