"""The messages between a balancer and a worker with lanes.

The lanes are numbered. All lanes share one connection between a DEALER and a ROUTER socket. Each
message begins with the number of its lane, as two big-endian bytes, and an empty frame, like any
envelope of REQ/REP. Each lane from 1 on carries one request and then its reply, in the format of
``worker_messages.py``. Only the order to cancel may be sent between a request and its reply. Lane 0
carries the messages that concern the whole process.

The following messages are a msgpack map and then an empty frame, except for the reply to a ping,
which is only the map:

From the balancer, in lane 0:

    {"op": "ping"}      The first message. The worker replies with its number of lanes, such as
                        {"lanes": 64}, once a lane is free. A worker with a key also waits until no
                        cancelled request is still running.
    {"op": "pulse"}     A heartbeat, at least twice a second, which the worker's event loop sends
                        back. Its last frame lists the lanes whose requests may have ended. The
                        worker is to send a chunk or a "wait" question in each of these lanes,
                        because the balancer can close a request only in answer to such a message.
    {"op": "ping", "idle": true}
                        Asks whether the worker has background work, before an idle worker is
                        stopped to scale its pool down.

From the worker, in lane 0. The balancer ignores an "op" that it does not know.

    {"op": "pulse"}     The answer to a pulse. Its last frame lists the lanes in which the worker
                        still runs requests of an earlier balancer.
    {"op": "blocked", "lane": 7}
                        The request in that lane is blocking the worker's event loop.
    {"op": "sized", "lane": 7}
                        Sent before that lane's first chunk. Its HTTP response has a known length,
                        so it is no endless stream, and replacing the worker waits for it.
    {"op": "closing"}, {"op": "spoilt"}
                        The worker is stopping, or its handler has asked for its replacement. It
                        answers new requests with {"status": 504} and nil, without running them.
    {"op": "probe"}     Sent while the balancer's pulse is overdue. It needs no answer: sending it
                        shows the worker whether the connection has closed.

From the balancer, in the lane of a request:

    {"op": "cancel", "why": "late"}, or "why": "unneeded"
                        The worker is to stop the request and send one last reply that is not a
                        chunk, unless it has already sent that.

With a *"wait" question*, a worker asks whether the client of a request is still waiting.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgpack

from balancer.protocol.wire.encoding import Blob, map_or_empty
from balancer.protocol.wire.payloads import OFFER
from balancer.protocol.wire.size_limits import HEADER_BYTES_MAX, LANES_MAX, PONG_BYTES_MAX

MESSAGES_MAX = 4 * LANES_MAX
"""The most messages that the balancer's socket and the worker's socket each queue (ZeroMQ's
high-water mark). The limit is high enough, because no lane has more than three messages in
transit."""
IDENTITY = b"failover-cluster lanes"
"""The routing id of a worker that has lanes. On an unencrypted connection, the balancer sees it in
the handshake, and so knows that the worker has lanes."""
GREETING_END = b"lanes"
"""On an encrypted connection, the worker's supervisor announces that the worker has lanes by ending
its ZeroMQ greeting with these bytes, which libzmq ignores."""
PROCESS = bytes(2)
"""The first frame of a message in lane 0, which concerns the whole process."""

PULSE = [msgpack.packb({"op": "pulse"}), b""]
"""The heartbeat by which the balancer checks that the worker's event loop runs. The worker answers
with the same header."""
PROBE = [msgpack.packb({"op": "probe"}), b""]
CANCEL_LATE = [msgpack.packb({"op": "cancel", "why": "late"}), b""]
CANCEL_UNNEEDED = [msgpack.packb({"op": "cancel", "why": "unneeded"}), b""]


class Notice(NamedTuple):
    """A message that a worker sends in lane 0. ``op`` is normally "pulse", "probe", "blocked",
    "sized", "closing" or "spoilt"; the top of this file explains them."""

    op: str
    lane: int = 0
    """The lane that "blocked" or "sized" is about."""


def lane_frame(lane: int) -> bytes:
    return lane.to_bytes(2, "big")


def lane_of(frame: Blob) -> int:
    """Return the number in a lane's frame, or -1 if the frame is something else."""
    return int.from_bytes(frame, "big") if isinstance(frame, bytes) and len(frame) == 2 else -1


def encode_pulse(ended: Sequence[int]) -> list[bytes]:
    """Encode a heartbeat ("pulse") that lists the lanes whose requests may have ended. If there are
    too many lanes for one frame, the rest have to wait for a later heartbeat."""
    return [PULSE[0], b"".join([lane_frame(lane) for lane in ended[: HEADER_BYTES_MAX // 2]])]


def lanes_in_pulse(frame: Blob) -> list[bytes]:
    """Split the last frame of a heartbeat ("pulse") into the lane numbers that it lists, each as
    two bytes."""
    lanes = frame if isinstance(frame, bytes) else b""
    return [lanes[at : at + 2] for at in range(0, len(lanes), 2)]


def encode_notice(notice: Notice) -> list[bytes]:
    return [msgpack.packb({"op": notice.op, "lane": notice.lane}), b""]


def decode_notice(frames: Sequence[Blob]) -> Notice:
    """Decode a worker's message in lane 0. One that is invalid has an empty ``op``."""
    fields = map_or_empty(frames[0], PONG_BYTES_MAX)
    op = fields.get("op")
    lane = fields.get("lane")
    return Notice(op if isinstance(op, str) else "", lane if type(lane) is int else 0)


def encode_pong(lanes: int) -> bytes:
    """Encode a worker's reply to a ping. It gives the number of lanes, and asks that pulses name
    the lanes whose requests may have ended. A worker with lanes does not offer to take batches."""
    packed: bytes = msgpack.packb({"lanes": lanes, "ended": True, **OFFER})
    return packed


def lanes_in_pong(frames: Sequence[Blob]) -> int:
    """Return how many lanes a worker offers; 1 if it names no valid number."""
    lanes = map_or_empty(frames[0], PONG_BYTES_MAX).get("lanes")
    return lanes if type(lanes) is int and 1 <= lanes <= LANES_MAX else 1
