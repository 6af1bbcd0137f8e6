"""The two keys of the client's command line: the cluster's key file, and the key of a session."""

import argparse
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any


def add_key_options(parser: argparse.ArgumentParser, environ: Mapping[str, str]) -> None:
    """Add the options that set ``key_file`` and ``session_key``."""
    parser.add_argument(
        "--key-file",
        metavar="FILE",
        type=lambda text: None if text == "off" else text,
        default=environ.get("CLUSTER_KEY", "").rstrip("\r\n") or None,
        help="the key file of the cluster, or 'off' (default: $CLUSTER_KEY)",
    )
    parser.add_argument(
        "--session-key",
        metavar="KEY",
        help="requests with the same key go to the same worker, if possible",
    )
    parser.add_argument(
        "--key",
        action=_EitherKey,
        help="--key-file if KEY ends in .key or names a key file, otherwise --session-key",
    )


class _EitherKey(argparse.Action):
    def __call__(self, _: Any, namespace: Any, values: Any, option_string: Any = None) -> None:
        is_file = values.endswith(".key") or _is_key_file(os.path.expanduser(values))
        setattr(namespace, "key_file" if is_file else "session_key", values)


def _is_key_file(path: str) -> bool:
    """Return True also for a key file that cannot be used, so that the client reports it and does
    not connect without encryption."""
    if not os.path.isfile(path):
        return False
    from balancer.net.keys.key_file import FILE_BYTES_MAX, FORMAT

    with suppress(OSError), open(path, "rb") as file:
        return FORMAT.encode() in file.read(FILE_BYTES_MAX).replace(b"\0", b"")  # also UTF-16
    return True
