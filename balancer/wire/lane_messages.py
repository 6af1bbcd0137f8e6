"""The messages between a balancer and a worker with lanes, on one DEALER and one ROUTER socket.

Each message begins with the number of its lane and an empty frame, like any envelope of REQ/REP.
Each lane from 1 carries one request and then its reply, in the frames of ``worker_messages.py``.
Only the order to cancel is sent out of turn. Lane 0 carries what concerns the whole process.

A lane's number has two big-endian bytes. These messages end with an empty frame, except for the
reply to a ping:

    lane 0, to the worker    {"op": "ping"}, first. The reply is {"lanes": 64}, once a lane is free
                             and, with a key, no cancelled request still runs.
    lane 0, to the worker    {"op": "pulse"}, at least twice a second. The event loop sends it back.
                             If the reply to the ping had "ended": true, its last frame has the
                             lanes whose requests may have ended. Each of them is to send a chunk
                             or a question, so that the balancer can tell it.
    lane 0, from the worker  {"op": "blocked", "lane": 7}: that request blocks the loop.
    lane 0, from the worker  {"op": "sized", "lane": 7}, before that lane's first chunk: its HTTP
                             response has a known length, so a replacement of the worker waits.
    lane 0, from the worker  {"op": "closing"} or "spoilt": new requests get {"status": 504}, nil.
    lane 0, from the worker  {"op": "probe"}, while a pulse is overdue. It needs no answer: sending
                             it shows whether the connection has closed.
    lanes from 1             {"op": "cancel", "why": "late"} or "unneeded". The worker sends one
                             last reply that is no chunk, unless it has sent that already.

The question of a range for background work, {"op": "ping", "idle": true}, uses lane 0, too.
The balancer ignores an "op" in lane 0 that it does not know.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgpack

from balancer.wire.encoding import Blob, WireError, decode_map
from balancer.wire.size_limits import HEADER_BYTES_MAX, LANES_MAX

MESSAGES_MAX = 4 * LANES_MAX
"""The high-water mark of both sockets. No lane has more than three messages under way."""
IDENTITY = b"failover-cluster lanes"
"""The routing id by which a worker without a key tells in its handshake that it has lanes."""
GREETING_END = b"lanes"
"""With a key, the supervisor tells that at the end of its ZMTP greeting, which libzmq ignores."""
PROCESS = bytes(2)
"""The frame of lane 0."""

PULSE = [msgpack.packb({"op": "pulse"}), b""]
"""The balancer's question whether the worker's event loop runs, and the answer."""
PROBE = [msgpack.packb({"op": "probe"}), b""]
CANCEL_LATE = [msgpack.packb({"op": "cancel", "why": "late"}), b""]
CANCEL_UNNEEDED = [msgpack.packb({"op": "cancel", "why": "unneeded"}), b""]


class Notice(NamedTuple):
    """What a worker says in lane 0: "pulse", "blocked", "sized", "closing" or "spoilt"."""

    op: str
    lane: int = 0
    """The lane that "blocked" or "sized" is about."""


def lane_frame(lane: int) -> bytes:
    return lane.to_bytes(2, "big")


def lane_of(frame: Blob) -> int:
    """Return the number in a lane's frame, or -1 if the frame is something else."""
    return int.from_bytes(frame, "big") if isinstance(frame, bytes) and len(frame) == 2 else -1


def encode_pulse(ended: Sequence[int]) -> list[bytes]:
    """Encode a pulse with as many lanes as fit. The others get their turn in a later one."""
    return [PULSE[0], b"".join([lane_frame(lane) for lane in ended[: HEADER_BYTES_MAX // 2]])]


def ended_in_pulse(frame: bytes) -> list[bytes]:
    """Return the frames of the lanes that a pulse names."""
    return [frame[at : at + 2] for at in range(0, len(frame), 2)]


def encode_notice(notice: Notice) -> list[bytes]:
    return [msgpack.packb({"op": notice.op, "lane": notice.lane}), b""]


def decode_notice(frames: Sequence[Blob]) -> Notice:
    """Decode a worker's message in lane 0. One that is invalid has an empty ``op``."""
    fields = _fields(frames)
    op = fields.get("op")
    lane = fields.get("lane")
    return Notice(op if isinstance(op, str) else "", lane if type(lane) is int else 0)


def encode_pong(lanes: int) -> bytes:
    """Encode the reply to a ping. It offers no batches."""
    packed: bytes = msgpack.packb({"lanes": lanes, "ended": True})
    return packed


def lanes_in_pong(frames: Sequence[Blob]) -> int:
    """Return how many lanes a worker offers; 1 if it names no valid number."""
    lanes = _fields(frames).get("lanes")
    return lanes if type(lanes) is int and 1 <= lanes <= LANES_MAX else 1


def wants_ended(pong: Sequence[Blob]) -> bool:
    return _fields(pong).get("ended") is True


def _fields(frames: Sequence[Blob]) -> dict[str, Any]:
    try:
        return dict(decode_map(frames[0]))
    except WireError:
        return {}
