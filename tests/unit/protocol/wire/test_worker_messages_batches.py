"""The messages of batches, both ends: what is said is what is read, and nonsense is garbled."""

from collections.abc import Sequence
from contextlib import suppress

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balancer.protocol.vocabulary import Batching, WorkerId
from balancer.protocol.wire import size_limits, worker_messages
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_reply import decode_batch_reply
from balancer.router.links.pongs import decode_pong
from tests.support.tasks import batch_frames
from tests.support.values.frame_strategies import damaged
from tests.support.wire_samples import pack

# --- the pong -------------------------------------------------------------------------------------


def test_the_pong_of_our_worker_gives_its_batching_mode() -> None:
    assert decode_pong(WorkerId("a", 1), worker_messages.PONG_EACH).batching is Batching.EACH
    assert decode_pong(WorkerId("a", 1), worker_messages.PONG_WHOLE).batching is Batching.WHOLE


@pytest.mark.parametrize(
    "frames",
    [
        [pack("pong")],
        [pack("each")],
        [pack({})],
        [pack({"batch": None})],
        [pack({"batch": "none"})],
        [pack({"batch": "WHOLE"})],
        [pack({"batch": b"each"})],
        [pack({"batch": ["each"]})],
        [pack({"batch": True})],
        [pack({"batch": "each"}) + b"\x00"],
        [pack({"batch": "each", "x": "x" * size_limits.PONG_BYTES_MAX})],
        [pack({"batch": "each"}), b""],
        [b"", pack({"batch": "each"})],
        [b"\xc1"],
        [b""],
    ],
)
def test_any_other_pong_means_that_it_does_not_know_batches(frames: list[bytes]) -> None:
    assert decode_pong(WorkerId("a", 1), frames).batching is Batching.NONE


# --- the tasks ------------------------------------------------------------------------------------

HEADERS = [("r-1", 1, 1.5, None), ("r-2", 3, 0.0004, None)]
ENTRIES = [["r-1", 1, 1500, None], ["r-2", 3, 0, 1001.25]]
OUR_HEADERS = [("r-1", 1, 1.5, 1001.25), ("r-2", 3, 0.0004, 1002.5)]


def test_a_batch_arrives_as_it_was_sent() -> None:
    frames = batch_frames(HEADERS, [b"\x01", b"\x02"])
    assert msgpack.unpackb(frames[0]) == {
        "batch": [["r-1", 1, 1500, None], ["r-2", 3, 0, None]],
        "plain": [True, True],
    }
    assert worker_messages.decode_batch(frames) == [
        Task(b"\x01", "r-1", 1, 1.5),
        Task(b"\x02", "r-2", 3, 0.0),
    ]


def test_a_batch_for_our_worker_has_the_expiry_times() -> None:
    tasks = worker_messages.decode_batch(batch_frames(OUR_HEADERS, [b"\x01", b"\x02"]))
    assert [task.expires_at for task in tasks] == [1001.25, 1002.5]


def test_a_single_task_has_fewer_frames_than_any_batch() -> None:
    alone = worker_messages.encode_task(Task(b"\x01", *OUR_HEADERS[0]))
    for frames in (
        alone,
        worker_messages.encode_task(Task(b"\x01", *HEADERS[0])),
        [b"\x01"],
        worker_messages.PING,
    ):
        assert len(frames) <= worker_messages.LONE_FRAMES_MAX
    assert len(batch_frames(OUR_HEADERS, [b"", b""])) > worker_messages.LONE_FRAMES_MAX


def test_the_largest_batch_arrives() -> None:
    headers = [("r" * 200, 1000, 1e6, 1e6)] * size_limits.BATCH_MAX
    frames = batch_frames(headers, [b"\x01"] * size_limits.BATCH_MAX)
    assert len(frames[0]) <= size_limits.worker_frame_bytes_max(1)
    assert worker_messages.decode_batch(frames) == [Task(b"\x01", *header) for header in headers]


def test_a_batch_above_the_maximum_is_a_wire_error() -> None:
    count = size_limits.BATCH_MAX + 1
    with pytest.raises(WireError):
        worker_messages.decode_batch(batch_frames(HEADERS[:1] * count, [b"\x01"] * count))


@pytest.mark.parametrize(
    "header",
    [
        b"",
        b"\xc1",
        pack([]),
        pack({}),
        pack({"batch": None}),
        pack({"batch": 2}),
        pack({"batch": []}),
        pack({"batch": ENTRIES[:1]}),
        pack({"batch": [*ENTRIES, ENTRIES[0]]}),
        pack({"batch": {"a": 1, "b": 2}}),
        pack({"batch": "ab"}),
        pack({"batch": [ENTRIES[0], None]}),
        pack({"batch": [ENTRIES[0], "abcd"]}),
        pack({"batch": [ENTRIES[0], ["r-2", 1, 5]]}),
        pack({"batch": [ENTRIES[0], ["r-2", 1, 5, None, None]]}),
        pack({"batch": [ENTRIES[0], [7, 1, 5, None]]}),
        pack({"batch": [ENTRIES[0], [None, 1, 5, None]]}),
        pack({"batch": [ENTRIES[0], ["r-2", True, 5, None]]}),
        pack({"batch": [ENTRIES[0], ["r-2", None, 5, None]]}),
        pack({"batch": [ENTRIES[0], ["r-2", 1, -5, None]]}),
        pack({"batch": [ENTRIES[0], ["r-2", 1, "5", None]]}),
        pack({"batch": [ENTRIES[0], ["r-2", 1, float("nan"), None]]}),
        pack({"batch": [ENTRIES[0], ["r-2", 1, 5, 1001]]}),
        pack({"batch": ENTRIES, "x": "x" * size_limits.batch_header_bytes_max(2)}),
        pack({"batch": ENTRIES}) + b"\x00",
    ],
)
def test_an_invalid_batch_header_is_a_wire_error(header: bytes) -> None:
    with pytest.raises(WireError):
        worker_messages.decode_batch([header, b"\x01", b"\x02"])


# --- noise ----------------------------------------------------------------------------------------

GOOD_MESSAGES: list[Sequence[bytes]] = [
    batch_frames(HEADERS, [b"\x01", b"\x02"]),
    batch_frames(OUR_HEADERS, [b"\x01", b"\x02"]),
    worker_messages.encode_batch_reply(
        [worker_messages.EMPTY_REPLY, worker_messages.encode_value([1, 2])]
    ),
    worker_messages.encode_batch_reply(
        [worker_messages.encode_error(500, "no"), worker_messages.encode_value([1, 2])]
    ),
    [pack({"batch": [None, {"status": 504}]}), b"", b""],
    worker_messages.encode_batch_reply(
        [worker_messages.encode_retry("no", 2.0), worker_messages.encode_value([1, 2])]
    ),
    worker_messages.encode_batch_reply(
        [worker_messages.DONE_REPLY, worker_messages.RETURNED_NONE_REPLY]
    ),
]


@pytest.mark.slow
@given(st.sampled_from(GOOD_MESSAGES), st.booleans(), st.data())
def test_noise_never_raises_anything_but_a_wire_error(message, is_trusted, data):
    frames = [data.draw(st.just(frame) | damaged(frame)) for frame in message]
    replies, _ = decode_batch_reply(frames, 2, 60, is_trusted)
    assert len(replies) == 2
    decode_pong(WorkerId("a", 1), frames)
    with suppress(WireError):
        worker_messages.decode_batch(frames)
