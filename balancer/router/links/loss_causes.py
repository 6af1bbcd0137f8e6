"""The reasons why the balancer's connection to a worker is lost, or cannot be opened."""

from enum import StrEnum

from balancer.protocol.wire.zmtp import curve_handshake


class LossCause(StrEnum):
    """Why the balancer cannot use a worker. Code compares these constants, and the log shows their
    texts, in which "it" is the worker.

    Each constant is a ``str``, so it can be the ``cause`` of the event ``WorkerLost``. That
    ``cause`` may also be a free text from the operating system, the launcher or a failed handshake.
    No decision depends on such a free text.
    """

    # The balancer could not connect to the worker.
    UNRESOLVED = "its host name cannot be resolved: check the name and the name server"
    NO_LISTENER = "no process listens at its address"
    NOT_ACCEPTED = "it accepts no connection: it is frozen or cannot be reached"
    NO_PERMISSION = "permission denied: let the cluster's user write to its socket"
    NO_DESCRIPTOR = "the balancer has no file descriptor left: raise `ulimit -n`"
    CANNOT_START = "its new process cannot start: see the log of its worker command"

    # The connection was opened, but the ZeroMQ handshake did not succeed.
    HANDSHAKE_FAILED = "the handshake failed"
    NOT_ZMTP = "it does not speak ZMTP, ZeroMQ's protocol"
    REFUSED = "it refused the connection"
    WRONG_KEY = curve_handshake.WRONG_KEY
    NO_HANDSHAKE = (
        "it does not complete the handshake: it is starting, stopping or busy with an earlier "
        "request"
    )

    # The worker was connected, and is gone.
    CLOSED = "its connection closed"
    MAY_NEED_HEADER = (
        "it got only the payload, and has never replied: if it reads a header, set header = true "
        "in its pool"
    )
    STOPPED = "it was told to stop"
    ALREADY_DISCONNECTED = "it had already disconnected"
    SILENT = "it answers no heartbeats: it is frozen or cannot be reached"
    OVER_MEMORY = "it has exceeded its memory limit, and was killed"
    EXITED = "its process has ended"
    """The launcher has reported that the worker's process has ended. The WorkerLost event then
    carries the launcher's description of how the process ended, instead of this text."""

    # The balancer itself has closed the connection.
    EMPTY_PONG = "it sent an empty reply to the ping"
    UNASKED_REPLY = "it sent a reply without a request"
    ASKED_FOR_REPLACEMENT = "its handler asked to be replaced"
    KEY_REMOVED = "the key of its connection was removed from the key file"
    GIVEN_UP = "it hangs, or no client needs its result: its supervisor is told to restart it"
