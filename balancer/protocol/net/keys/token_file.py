"""Read the file with the access tokens that HTTP clients must present to the cluster's web servers.
Each line is one token."""

import os
import re
import stat

from balancer.system.text.advice import WhereToSet, as_flag

TOKENS_MAX = 2
FILE_BYTES_MAX = 4096
TOKEN_COMMAND = "(umask 077; openssl rand -hex 24 > cluster.token)"
_TOKEN = rb"[!-~]{20,1000}"


def read_tokens(path: str, where: WhereToSet = as_flag) -> tuple[bytes, ...]:
    """Return the one or two tokens of the file. Raise ValueError if it cannot be used."""
    content = _read(path, where).removeprefix(b"\xef\xbb\xbf")
    lines = [line.strip() for line in content.splitlines()]
    tokens = tuple(filter(None, lines))
    if not tokens or not all(re.fullmatch(_TOKEN, token) for token in tokens):
        raise ValueError(
            f"{path} is not a valid token file: each line needs a token of 20 to 1000 ASCII "
            f"characters without spaces; create the file with '{TOKEN_COMMAND}'"
        )
    if len(tokens) > TOKENS_MAX:
        raise ValueError(f"{path} has {len(tokens)} tokens: remove all but {TOKENS_MAX}")
    return tokens


def _read(path: str, where: WhereToSet) -> bytes:
    try:
        mode = os.stat(path).st_mode
        # Accept only a regular file, because a pipe could be read only once, and might block.
        if not stat.S_ISREG(mode):
            return b""
        if mode & (stat.S_IRWXO | stat.S_IWGRP):
            raise ValueError(f"other users can open the token file: run 'chmod 600 {path}'")
        with open(path, "rb") as file:
            return file.read(FILE_BYTES_MAX)
    except OSError as error:
        # Leave the path out of the message, because the user may have given the token itself
        # instead of a path.
        raise ValueError(
            f"cannot read the token file ({error.strerror}): give {where('token')} the path of a "
            f"file, and create the file with '{TOKEN_COMMAND}'"
        ) from None
