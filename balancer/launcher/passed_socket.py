"""Take the HTTP socket that a systemd socket unit passes. It must pass the same security checks as
an address that the launcher binds itself.
"""

import socket

from balancer.config.cluster import Config
from balancer.config.config_error_and_checks import ConfigError
from balancer.system.process import systemd
from balancer.web.address import address_of, is_local


def take_http_socket(config: Config) -> socket.socket | None:
    """Return the listening socket that systemd has passed, if any. Raise ConfigError if it cannot
    serve HTTP."""
    try:
        sockets = systemd.take_sockets()
    except OSError as error:
        raise ConfigError(f"LISTEN_FDS names no socket: {error.strerror}") from None
    if not sockets:
        return None
    listener, *others = sockets
    if config.http is None:
        raise ConfigError(
            "a systemd socket unit has passed a socket, which can only be used for HTTP: "
            "add --http, or remove that unit"
        )
    if others or not listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        raise ConfigError("the socket unit needs exactly one ListenStream, and Accept=no")
    is_public = listener.family != socket.AF_UNIX and not is_local(listener)
    if is_public and (missing := config.missing_protection("--http")):
        raise ConfigError(
            f"refused: other machines could reach the socket unit at {address_of(listener)}; add "
            f"{', '.join(missing)} or --allow-plain-http. To serve only this machine instead, "
            "write 127.0.0.1 in the unit's ListenStream"
        )
    return listener
