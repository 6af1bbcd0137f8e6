"""Read and create the key file (``--key``): each line has a format version and a secret key.

A line is ``curve1 SECRET``, with a Curve25519 secret key as 40 characters of Z85. Empty lines and
lines that begin with ``#`` are ignored.

The file may have a second key, so that the key can be changed while the cluster runs. Clients
switch to the new key as soon as it is added; their open calls and streams stay on the old
connection. The balancer's connections to workers switch when the old key is removed. A worker
closes any remaining connections that use the removed key after 2 s, or after up to 30 s while a
request is still open.
"""

import os
import re
import stat
from collections.abc import Callable

from balancer.system.text.printable_text import PATH_CHARACTERS_MAX, excerpt
from balancer.system.text.run_and_install_commands import TO_TYPE

FORMAT = "curve1"
SECRETS_MAX = 2
FILE_BYTES_MAX = 4096
KEY_COMMAND = f"{TO_TYPE} key > cluster.key"
_FIX = (
    "copy the cluster's key file to this path; if the cluster has none yet, create one with "
    f"'{KEY_COMMAND}'"
)
_CHECK_INTERVAL_S = 0.5
_CHECKS_PER_LOG = 120
_Z85 = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
"""The 85 digits of Z85, ZeroMQ's text encoding for keys (https://rfc.zeromq.org/spec/32/)."""


class KeyFileError(ValueError):
    """Raised if the key file cannot be used. The message says how to fix that, and never contains a
    secret."""


class KeyFile:
    """A key file that may change while it is in use."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        """Read the file. Raise KeyFileError if it cannot be used."""
        self.path = os.path.abspath(os.path.expanduser(path))
        self._secrets = read_secrets(self.path)
        self._problem = ""
        self._failed_checks = 0

    def secrets(self) -> tuple[bytes, ...]:
        """Read the file again, and return its secrets in their order. If it is unusable at the
        moment, for example missing or half written, return the secrets that it had last."""
        try:
            self._secrets, self._problem = read_secrets(self.path), ""
        except KeyFileError as error:
            self._problem = str(error)
        return self._secrets

    def watch(
        self, after: Callable[[float, Callable[[], None]], object], log: Callable[[str], None]
    ) -> None:
        """Check the file twice a second from now on, and log once a minute while it cannot be used.
        ``after`` schedules a delayed call."""
        self.secrets()
        self._failed_checks = self._failed_checks + 1 if self._problem else 0
        # Log at the second failed check, not at the first: the file may just be being replaced.
        if self._failed_checks % _CHECKS_PER_LOG == 2:
            log(
                f"the key file cannot be reloaded, so the previous keys stay valid: {self._problem}"
            )
        after(_CHECK_INTERVAL_S, lambda: self.watch(after, log))


def format_line(secret: bytes) -> str:
    """Return the line of a key file that holds this secret."""
    return f"{FORMAT} {secret.decode()}\n"


def create_key_file(path: str) -> None:
    """Write a key file with a new random secret. This needs no libzmq, because any 32 random bytes
    are a valid CURVE secret."""
    groups = [int.from_bytes(os.urandom(4)) for _ in range(8)]
    digits = (_Z85[group // 85**place % 85] for group in groups for place in (4, 3, 2, 1, 0))
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        file.write(format_line("".join(digits).encode()))


def read_secrets(path: str) -> tuple[bytes, ...]:
    """Return the one or two secrets of the file. Raise KeyFileError if it cannot be used."""
    rows = [line.split() for line in _read_text(path).splitlines()]
    rows = [row for row in rows if row and not row[0].startswith("#")]
    if not rows or not all(len(row) == 2 and row[0] == FORMAT and _is_key(row[1]) for row in rows):
        raise KeyFileError(f"{path} is not a key file: {_FIX}")
    if len(rows) > SECRETS_MAX:
        raise KeyFileError(f"{path} has {len(rows)} keys: remove all but {SECRETS_MAX}")
    return tuple(secret.encode() for _, secret in rows)


def _read_text(path: str) -> str:
    try:
        mode = os.stat(path).st_mode
        # Accept only a regular file. The key file is read again and again, but a pipe could be read
        # only once, and might block.
        if not stat.S_ISREG(mode):
            return ""
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX)
    except OSError as error:
        if _may_show_secret(path):
            raise KeyFileError(
                f"cannot read the key file ({error.strerror}): give its path, not its content"
            ) from None
        shown = excerpt(path, PATH_CHARACTERS_MAX)
        raise KeyFileError(f"cannot read the key file {shown} ({error.strerror}): {_FIX}") from None
    # A group may read the file, because Kubernetes mounts secrets that way.
    if mode & (stat.S_IRWXO | stat.S_IWGRP):
        raise KeyFileError(f"other users can open the key file: run 'chmod 600 {path}'")
    is_utf16 = data.startswith((b"\xff\xfe", b"\xfe\xff"))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig", errors="replace")


def _may_show_secret(path: str) -> bool:
    """Return True if the supposed path of the key file may really be a key that was given by
    mistake, and so must not appear in an error message. That is assumed if it contains the start of
    a key line, or if one of its last 40 characters is a symbol that occurs in keys but is rare in
    paths."""
    return f"{FORMAT} " in path or re.search(r"[]:+=^!*?&<>()[{}@%$#]", path[-40:]) is not None


def _is_key(text: str) -> bool:
    """Return True if the text is a valid key in ZeroMQ's encoding Z85: 40 characters, 32 bytes."""
    digits = [_Z85.find(character) for character in text]
    largest = [_Z85.find(character) for character in "%nSc0"]
    fits = all(digits[at : at + 5] <= largest for at in range(0, len(digits), 5))
    return len(digits) == 40 and -1 not in digits and fits
