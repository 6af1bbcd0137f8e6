"""Find out what listens at a worker's address, by a handshake in ZeroMQ's protocol (ZMTP).

libzmq reports neither the protocol version of a peer nor why a handshake failed, so the balancer
runs a handshake of its own. The versions are distinguished as in https://rfc.zeromq.org/spec/37/,
"Backwards Interoperability". This module does no I/O: ``examine`` yields what to send and to read.

Each side of a handshake first sends its greeting, whose first ten bytes are the *signature*.
"""

from collections.abc import Generator
from typing import NamedTuple

from balancer.protocol.wire import lane_messages
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.zmtp import curve_handshake, kill_order
from balancer.protocol.wire.zmtp.zmtp_frames import (
    COMMAND,
    GREETING,
    WORKER_PROPERTY,
    encode_command,
    encode_ready,
    read_head,
    split_field,
)
from balancer.system.text.printable_text import printable_line

TIMEOUT_S = 1.0
OPTIONAL_TIMEOUT_S = 0.25
"""How long to wait for bytes that even a healthy worker may not send, such as the answer to a
PING."""
CLUSTER_PROPERTY = b"X-Failover-Cluster"
"""The name of a property in the handshake of a cluster's ROUTER, which tells a cluster from a
worker with a ROUTER socket. ZeroMQ reserves the prefix ``X-`` for applications."""

_SIGNATURE_BYTES = 10
_COMMAND_BYTES_MAX = 64 * 1024
_IDENTITY_FLAGS_1 = (0x00, 0x7E)
"""The valid flags of the identity frame with which a peer of ZMTP 1 begins. 0x7E occurs because
libzmq 2 sets the reserved bits."""
_SOCKET_TYPES_2 = b"PAIR PUB SUB REQ REP DEALER ROUTER PULL PUSH XPUB XSUB".split()
"""Version 2.0 names a socket type by its place in this list."""
_HTTP_LINE_END = b" / HTTP/1.0\r\n\r\n"
"""Sent to a peer that stays silent after our first bytes. Together they look like an HTTP request,
so a web server answers and can be recognized. In every version of ZMTP these bytes are too few to
complete a message, so they do not harm a worker that was only slow."""

_CLOSED = "it closes the connection in the handshake"
_SILENT = "it does not answer the handshake: it is frozen, or it is not ZeroMQ"
_NOT_ZMTP = "it does not speak ZeroMQ's protocol: check the address"
_CLUSTER = (
    "it is a cluster, not a worker: start 'failover-cluster worker HANDLER -w N' on that machine "
    "instead"
)
_OTHER_VERSION = "it runs another version of failover-cluster: install the cluster's version there"
_HTTP = "it speaks HTTP, not ZeroMQ: check the address"


class Capabilities(NamedTuple):
    """What a worker's ZeroMQ library and its supervisor support."""

    sends_ready: bool
    """True if the worker speaks ZMTP 3. Only then does libzmq report the end of the handshake."""
    answers_heartbeats: bool
    takes_kill_orders: bool = False
    """True if the worker has a supervisor that kills or restarts it at the balancer's order."""
    has_lanes: bool = False
    """True if the worker has lanes."""
    cannot_start: bool = False
    """True if the supervisor reports that the latest start of its worker has failed."""
    runs_this_package: bool = False
    """True if the handshake shows that the worker is one of this package's. It then reads the
    header of a request, and answers a ping."""


CURRENT = Capabilities(sends_ready=True, answers_heartbeats=True)
_BEFORE_ZMTP_3 = Capabilities(sends_ready=False, answers_heartbeats=False)


class HandshakeStep(NamedTuple):
    """One I/O step of the handshake, which the generator ``examine`` yields to its caller.

    The caller sends ``to_send``, reads exactly ``read_bytes``, and passes them back into the
    generator. If reading fails, it throws TimeoutError or EOFError into the generator instead.
    """

    read_bytes: int
    to_send: bytes = b""
    timeout_s: float = TIMEOUT_S


def examine(
    has_key: bool = False, order: bytes = b""
) -> Generator[HandshakeStep, bytes, Capabilities]:
    """Run a handshake with a worker by yielding each ``HandshakeStep``, and return the worker's
    capabilities. Raise WireError with the reason if the peer cannot be a worker.

    ``has_key`` says that the worker must offer encryption. ``order``, if given, is a greeting from
    ``kill_order.encode_order``, which is sent in place of the usual greeting.
    """
    try:
        start = yield from _read_start()
        if has_key:
            return (yield from _examine_curve(start, order))
        if start[0] != GREETING[0]:
            return (yield from _examine_1(start))
        signature = start + (yield HandshakeStep(_SIGNATURE_BYTES - len(start)))
        if not signature[-1] & 1:
            # This is ZMTP 1, which has no signature. Its first byte 0xFF only began the size field
            # of a long identity frame.
            return _BEFORE_ZMTP_3
        (major,) = yield HandshakeStep(1, GREETING[_SIGNATURE_BYTES : _SIGNATURE_BYTES + 1])
        return (yield from _examine_3(signature) if major >= 3 else _examine_2())
    except TimeoutError:
        raise WireError(_SILENT) from None
    except EOFError:
        hint = "" if has_key else ": check that it is a REP socket"
        raise WireError(_CLOSED + hint) from None


def _read_start() -> Generator[HandshakeStep, bytes, bytes]:
    try:
        return (yield HandshakeStep(2, GREETING[:_SIGNATURE_BYTES]))
    except TimeoutError:
        # Some web servers send nothing until a request is complete. Complete one, to tell a web
        # server from a frozen worker.
        start = yield HandshakeStep(2, _HTTP_LINE_END)
        raise WireError(_HTTP if start == b"HT" else _SILENT) from None


def _examine_curve(start: bytes, order: bytes) -> Generator[HandshakeStep, bytes, Capabilities]:
    """Check that a worker offers encryption (CURVE), and return its capabilities. Only the
    greetings are exchanged and no key is tried, so the worker logs no refusal."""
    if start[0] != GREETING[0]:
        raise WireError(_HTTP if start == b"HT" else curve_handshake.NOT_CURVE)
    ours = order or curve_handshake.GREETING
    version_bytes = curve_handshake.FIRST_BYTES
    start += yield HandshakeStep(version_bytes - len(start), ours[_SIGNATURE_BYTES:version_bytes])
    curve_handshake.check_opening(start)
    if curve_handshake.CLUSTER_GREETING.startswith(start):
        raise WireError(_CLUSTER)
    rest = ours[version_bytes:]
    try:
        # Hold back the last byte of our greeting until we have the worker's. If the worker uses
        # another security mechanism, its libzmq disconnects on that byte, perhaps before it has
        # told us which mechanism it uses.
        theirs = yield HandshakeStep(len(rest), rest[:-1], OPTIONAL_TIMEOUT_S)
        # Now complete our greeting, so that a worker without a key can log the mismatch.
        yield HandshakeStep(0, rest[-1:])
    except TimeoutError:
        theirs = yield HandshakeStep(len(rest), rest[-1:])
    curve_handshake.check_opening(start + theirs)
    is_supervised = kill_order.takes_kill_orders(start)
    flags = (start + theirs)[kill_order.FLAGS_AT] if is_supervised else 0
    if is_supervised and flags & ~kill_order.CANNOT_START != kill_order.REVISION:
        raise WireError(_OTHER_VERSION)
    return Capabilities(
        sends_ready=True,
        answers_heartbeats=theirs[0] >= 1,
        takes_kill_orders=is_supervised,
        has_lanes=theirs.endswith(lane_messages.GREETING_END),
        cannot_start=bool(flags & kill_order.CANNOT_START),
        runs_this_package=is_supervised,
    )


def _examine_1(start: bytes) -> Generator[HandshakeStep, bytes, Capabilities]:
    """Check the handshake of a worker that speaks version 1 of ZeroMQ's protocol."""
    if start in (b"HT", b"<h", b"<!"):  # a web server may send HTML without a status line
        raise WireError(_HTTP)
    size_bytes, flags = start
    if not size_bytes or flags not in _IDENTITY_FLAGS_1:
        raise WireError(_NOT_ZMTP)
    # The rest of the frame is the peer's identity. ZeroMQ does not let a socket choose an identity
    # that begins with a zero byte, so a peer that sends such bytes does not speak ZMTP.
    if (yield HandshakeStep(size_bytes - 1)).startswith(b"\0"):
        raise WireError(_NOT_ZMTP)
    return _BEFORE_ZMTP_3


def _examine_2() -> Generator[HandshakeStep, bytes, Capabilities]:
    (number,) = yield HandshakeStep(1)
    if number >= len(_SOCKET_TYPES_2):
        raise WireError(_NOT_ZMTP)
    _check_socket_type(_SOCKET_TYPES_2[number])
    return _BEFORE_ZMTP_3


def _examine_3(signature: bytes) -> Generator[HandshakeStep, bytes, Capabilities]:
    ours = GREETING[_SIGNATURE_BYTES + 1 :]
    greeting, unsent = yield from _read_first(len(ours), ours)
    minor = greeting[0]
    mechanism = greeting[1:21].rstrip(b"\0")
    if mechanism == b"CURVE":
        fix = "pass the worker's key file to the cluster with --key (in Python, Cluster(key=...))"
        raise WireError(f"it requires CURVE security: {fix}")
    if mechanism != b"NULL":
        raise WireError(f"it requires {_shown(mechanism)} security: turn that off on its socket")
    yield HandshakeStep(0, unsent)
    head, unsent = yield from _read_first(2, encode_ready(b"REQ"))
    properties = _check_ready((yield from _read_command(head)))
    if minor >= 1:
        return CURRENT._replace(
            has_lanes=properties.get(b"identity") == lane_messages.IDENTITY,
            runs_this_package=WORKER_PROPERTY.lower() in properties,
        )
    if not _tolerates_ping(signature):
        return Capabilities(sends_ready=True, answers_heartbeats=False)
    # libzmq 4.0 to 4.2 all announce version 3.0, but only 4.2 answers heartbeats.
    answers = (yield from _ping(unsent)).startswith((b"\x04PONG", b"\x04PING"))
    return Capabilities(sends_ready=True, answers_heartbeats=answers)


def _tolerates_ping(signature: bytes) -> bool:
    """Return True if it is safe to send a PING to a worker that announces ZMTP 3.0, although that
    version does not define the command.

    libzmq, JeroMQ and NetMQ answer or ignore a PING, and they put a length into the padding of the
    signature. go-zeromq and zmq.rs leave the padding zero, and a PING can end a program that uses
    them. RFC 37 gives the padding no meaning, so do not rely on it for any other decision.
    """
    return any(signature[1:-1])


def _ping(unsent: bytes) -> Generator[HandshakeStep, bytes, bytes]:
    """Send ``unsent``, the rest of our handshake, and then a PING. Return the peer's next command,
    or empty bytes if none comes soon."""
    ping = encode_command(b"PING", bytes(2))
    try:
        return (
            yield from _read_command((yield HandshakeStep(2, unsent + ping, OPTIONAL_TIMEOUT_S)))
        )
    except TimeoutError, EOFError, WireError:
        return b""


def _read_first(
    size_bytes: int, ours: bytes
) -> Generator[HandshakeStep, bytes, tuple[bytes, bytes]]:
    """Read the worker's next handshake bytes, if possible before sending ``ours``.

    A worker that rejects our bytes would disconnect before it has sent its own, and we would not
    learn why. So ``ours`` is sent only if the worker turns out to wait for it. Return the bytes
    that were read, and the bytes that are still to be sent.
    """
    try:
        return (yield HandshakeStep(size_bytes, timeout_s=OPTIONAL_TIMEOUT_S)), ours
    except TimeoutError:
        return (yield HandshakeStep(size_bytes, ours)), b""


def _read_command(start: bytes) -> Generator[HandshakeStep, bytes, bytes]:
    while (head := read_head(start, 0)) is None:
        start += yield HandshakeStep(1)
    if head.flags != COMMAND or head.size_bytes > _COMMAND_BYTES_MAX:
        raise WireError(_NOT_ZMTP)
    return (yield HandshakeStep(head.size_bytes))


def _check_ready(command: bytes) -> dict[bytes, bytes]:
    """Check the worker's READY command, and return its properties by their names in lower case."""
    name, rest = split_field(command, 1)
    if name == b"ERROR":
        raise WireError("it refuses the connection: check which addresses its ZAP handler allows")
    if name != b"READY":
        raise WireError(_NOT_ZMTP)
    properties = {}
    while rest:
        name, rest = split_field(rest, 1)
        properties[name.lower()], rest = split_field(rest, 4)
    if b"socket-type" in properties:
        _check_socket_type(properties[b"socket-type"])
    if CLUSTER_PROPERTY.lower() in properties:
        raise WireError(_CLUSTER)
    return properties


def _check_socket_type(name: bytes) -> None:
    if name not in (b"REP", b"ROUTER"):
        raise WireError(f"its socket type is {_shown(name)}: a worker needs a REP socket")


def _shown(name: bytes) -> str:
    return printable_line(name[:20].decode(errors="replace")) or "unknown"
