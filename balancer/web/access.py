"""The access rules of a web server (tokens, TLS, host names), and the log of refused clients.

The launcher starts the web server's process, and writes the log.
"""

import hmac
import socket
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from hashlib import sha256
from time import monotonic

from balancer.protocol.control.channel import Message, encode_message
from balancer.protocol.net.keys.certificate import Certificate
from balancer.protocol.net.keys.token_file import read_tokens
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.system.text.advice import WhereToSet, as_flag, spelling

REREAD_INTERVAL_S = 0.25
KNOWN_TOKENS_MAX = 16
UNIX_PEER = "the Unix socket"
"""The text that the log shows in place of a client's host if the client has connected over a Unix
socket, and so has no address."""

_HOW = (
    "send a token from the token file as 'Authorization: Bearer TOKEN', or as the password of HTTP "
    "Basic authentication"
)
MISSING = f"the token is missing: {_HOW}"
WRONG = f"the token is wrong: {_HOW}"
OLD = f"the token is old, and no longer in the token file: {_HOW}"


class WarningLog:
    """Sends warnings to the launcher, which writes the log. Each cause is sent at most once a
    minute, so that clients cannot flood the log."""

    def __init__(self, launcher: socket.socket) -> None:
        launcher.setblocking(False)  # macOS ignores MSG_DONTWAIT in a send
        self._launcher = launcher
        self._throttle = LogThrottle()

    def refused(self, host: str, cause: str) -> None:
        """Log that a client was refused. The cause must contain no text from the client."""
        self.warn(f"a client at {host} was refused", cause)

    def warn(self, event: str, cause: str) -> None:
        """Log "event: cause", unless this cause was logged within the last minute."""
        if self._throttle.allows(cause, monotonic()):
            self.send({"op": "log", "text": f"{event}: {cause}"})

    def send(self, message: Message) -> bool:
        """Send the launcher a short message without blocking. Return False if that fails, for
        example because the socket's buffer is full."""
        with suppress(OSError):
            return self._launcher.send(encode_message(message)) > 0
        return False


class Tokens:
    """The access tokens that the server accepts. Their file is read again when a token is checked,
    unless the token is valid and the last read is less than REREAD_INTERVAL_S old.

    Tokens are compared by their SHA-256 digests. All digests have the same length, so the time that
    a comparison takes does not reveal the length of a token.
    """

    def __init__(self, path: str, log: WarningLog, where: WhereToSet = as_flag) -> None:
        """Read the token file. Raise ValueError if it cannot be used."""
        self._path = path
        self._log = log
        self._where = where
        self._known: deque[bytes] = deque(maxlen=KNOWN_TOKENS_MAX)
        """The digests of the most recent tokens that have been in the file, including removed ones.
        They let a refusal say that a token is outdated rather than wrong."""
        self._read()

    def refusal(self, token: bytes) -> str:
        """Return why this token is refused, or an empty text if it is valid."""
        if not token:
            return MISSING
        digest = sha256(token).digest()
        if monotonic() < self._read_at + REREAD_INTERVAL_S and _contains(self._valid, digest):
            return ""
        try:
            self._read()
        except ValueError as error:
            self._log.warn(
                "the token file cannot be reloaded, so the previous tokens stay valid", str(error)
            )
        if _contains(self._valid, digest):
            return ""
        return OLD if _contains(self._known, digest) else WRONG

    def _read(self) -> None:
        self._read_at = monotonic()
        self._valid = [sha256(token).digest() for token in read_tokens(self._path, self._where)]
        self._known.extend(set(self._valid).difference(self._known))


class Access:
    """A web server's rules for access: its TLS certificate, its tokens and its accepted host names.
    Each is None if the server has no such rule."""

    def __init__(
        self, configuration: Message, hosts: frozenset[str], launcher: socket.socket
    ) -> None:
        """Load the files that the configuration names. Raise ValueError if one cannot be used."""
        tls, token_file = configuration.get("tls"), configuration.get("token_file")
        self.log = WarningLog(launcher)
        self.where_to_set = where = spelling(configuration.get("is_embedded"))
        self.certificate = Certificate(tls[0], tls[1], where) if tls else None
        self.tokens = Tokens(token_file, self.log, where) if token_file else None
        # The check of host names protects against DNS rebinding, in which a hostile web page points
        # its own name at this server. With TLS and a token the check is not needed: the certificate
        # does not match the page's name, and the page has no token.
        self.hosts = None if tls and token_file else hosts
        self.proxy_hosts = frozenset(host.lower() for host in configuration.get("hosts", ()))
        """The host names from ``--allowed-hosts``: the names under which a reverse proxy forwards
        requests to this server."""
        self.hides_errors: bool = configuration.get("hide_errors", False)
        """True if clients may not see the texts of exceptions."""


def _contains(digests: Iterable[bytes], digest: bytes) -> bool:
    return sum(hmac.compare_digest(one, digest) for one in digests) > 0
