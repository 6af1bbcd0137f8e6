"""The reasons why a link to a worker is lost, or cannot be opened."""

from enum import StrEnum

from balancer.wire.zmtp import curve_handshake


class LossCause(StrEnum):
    """Why the balancer cannot use a worker. Code compares members, and the log shows their texts.

    A member is a text, so it is also the ``cause`` of the event ``WorkerLost``. That event may
    instead quote the system, the launcher or a failed handshake. No decision depends on a quote.
    """

    # Before the connection
    UNRESOLVED = "its host name cannot be resolved: check the name and the name server"
    NO_LISTENER = "no process listens at its address"
    NOT_ACCEPTED = "it accepts no connection: it is frozen or cannot be reached"
    NO_PERMISSION = "permission denied: let the cluster's user write to its socket"
    NO_DESCRIPTOR = "the balancer has no file descriptor left: raise `ulimit -n`"
    CANNOT_START = "its new process cannot start: see the log of its worker command"

    # In the handshake
    HANDSHAKE_FAILED = "the handshake failed"
    NOT_ZMTP = "it does not speak ZMTP"
    REFUSED = "it refused the connection"
    WRONG_KEY = curve_handshake.WRONG_KEY
    NO_HANDSHAKE = (
        "it does not complete the handshake: it is starting, stopping or busy with an earlier "
        "request"
    )

    # The worker is gone
    CLOSED = "its connection closed"
    STOPPED = "it was told to stop"
    ALREADY_DISCONNECTED = "it had already disconnected"
    SILENT = "it answers no heartbeats: it is frozen or cannot be reached"
    OVER_MEMORY = "it has passed its memory limit, and was killed"
    EXITED = "its process has ended"
    """The event has the launcher's text instead, which says how the process ended."""

    # The balancer closes the link
    EMPTY_PONG = "it sent an empty reply to the ping"
    UNASKED_REPLY = "it sent a reply without a request"
    ASKED_FOR_REPLACEMENT = "its handler asked to be replaced"
    KEY_REMOVED = "the key of its connection was removed from the key file"
    GIVEN_UP = "it hangs, or no client needs its result: its supervisor is told to restart it"
