"""Tell whether a send has failed because the peer is gone."""

import errno


def is_peer_gone(error: OSError) -> bool:
    """Return True if the error says that the other end is closed. If that happens during a send,
    macOS reports ENOTCONN, which is no ConnectionError (uipc_send in XNU's uipc_usrreq.c)."""
    return isinstance(error, ConnectionError) or error.errno == errno.ENOTCONN
