"""Load the TLS certificate of the web servers, and load it again after it was renewed."""

import os
import ssl
from contextlib import suppress

from balancer.system.text.advice import WhereToSet, as_flag

FILE_BYTES_MAX = 1 << 20


class Certificate:
    """A certificate chain and its private key, in PEM files that may change."""

    def __init__(self, chain_path: str, key_path: str, where: WhereToSet = as_flag) -> None:
        """Load the certificate chain and its key. Raise ValueError if the files cannot be used."""
        self._paths = chain_path, key_path
        self._options = where("tls_cert"), where("tls_key")
        for option, path in zip(self._options, self._paths, strict=True):
            if not os.path.isfile(path) or not os.access(path, os.R_OK):
                # The user may have given the content of a file instead of its path. That may be the
                # private key, so it must not appear in the error.
                shown = "PEM text" if "-----BEGIN" in path else path
                raise ValueError(f"cannot read {shown}: give {option} the path of a PEM file")
            if os.path.getsize(path) > FILE_BYTES_MAX:
                raise ValueError(f"{path} is too large: give {option} the path of a PEM file")
        self._version = self._read_version()
        self.context = self._load()

    def refresh(self) -> None:
        """Load the files if they have changed. If they cannot be used, keep the current context and
        raise ValueError."""
        if self._version != (version := self._read_version()):
            self._version = version
            self.context = self._load()

    def _read_version(self) -> list[tuple[int, int, int]]:
        with suppress(OSError):
            return [(one.st_ino, one.st_ctime_ns, one.st_size) for one in map(os.stat, self._paths)]
        return []

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.options |= ssl.OP_NO_RENEGOTIATION
        try:
            # Pass an empty password, or OpenSSL would ask for one at the terminal.
            context.load_cert_chain(*self._paths, password="")
        except OSError:
            raise ValueError(
                f"{' and '.join(self._paths)} are not a certificate and its private key: "
                f"set {' and '.join(self._options)} to matching PEM files that have no password"
            ) from None
        return context
