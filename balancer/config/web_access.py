"""Check that a web server which other machines can reach has TLS and a token."""

from collections.abc import Iterable

from balancer.config.addresses import is_loopback
from balancer.config.checked_values import ConfigError
from balancer.net.keys.token_file import read_tokens


def check_web_access(
    addresses: Iterable[str | None], tls_cert: str | None, tls_key: str | None, token: str | None
) -> None:
    """Raise ConfigError if a file is missing for one of the addresses, or cannot be used."""
    files = {"--tls-cert": tls_cert, "--tls-key": tls_key, "--token": token}
    missing = " ".join(f"{flag} FILE" for flag, path in files.items() if path is None)
    for address in filter(None, addresses):
        host, _, port = address.rpartition(":")
        if missing and not is_loopback(host):
            raise ConfigError(
                f"refused: other machines could reach {address}, which needs TLS and a token; "
                f"add {missing}, or write 127.0.0.1:{port}"
            )
    if (tls_cert is None) != (tls_key is None):
        raise ConfigError("TLS needs two files: give both --tls-cert and --tls-key")
    try:
        if token is not None:
            read_tokens(token)
        if tls_cert is not None and tls_key is not None:
            from balancer.net.keys.certificate import Certificate  # OpenSSL takes long to load

            Certificate(tls_cert, tls_key)
    except ValueError as error:
        raise ConfigError(str(error)) from None
