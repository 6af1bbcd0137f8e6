"""Targets for the decoders of whole messages."""

import math
import re

from balancer.errors import error_for
from balancer.protocol.default_limits import Limits
from balancer.protocol.values.payloads import unpack_value
from balancer.protocol.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.protocol.wire import worker_messages, worker_reply
from balancer.protocol.wire.client_request import Unreadable, decode_request
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.reply import decode_reply, read_welcome
from balancer.protocol.wire.request_names import suffix_for
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_messages import continues_stream, time_limit_s
from balancer.router.clients.reply_encoding import encode_answer, encode_welcome
from balancer.router.links import pongs
from tests.faults.fuzz import samples
from tests.faults.fuzz.damage import damage_frame, damage_message

BODY_BYTES_MAX = 1 << 20


def requests(dice):
    """Check that a request is refused, or has valid options and reaches a worker unchanged."""
    frames = damage_message(dice, samples.request(dice))
    found = decode_request(frames)
    if isinstance(found, Unreadable):
        return False
    header, payload = found
    assert header.priority in (0, 1, 2), header
    for duration_s in (header.timeout_s, header.try_timeout_s):
        assert duration_s is None or 0 <= duration_s < math.inf, header
    assert decode_reply(encode_welcome("run", header.id, Limits(), True)).id == header.id
    if header.caller_id:
        assert re.fullmatch(r"@[\w.~%=+:-]{1,128}", suffix_for(header.caller_id), re.ASCII)
    task = worker_messages.decode_task(worker_messages.encode_task(Task(payload, "id", 1, 1.0)))
    assert task.payload == frames[-1]
    return True


def workers(dice):
    """Check the messages between balancer and worker, in both directions."""
    return dice.choice((_read_task, _read_worker_reply))(dice)


def _read_task(dice):
    frames = damage_message(dice, samples.task(dice))
    continues_stream(frames)
    time_limit_s(frames)
    try:
        if len(frames) > worker_messages.LONE_FRAMES_MAX:
            tasks = worker_messages.decode_batch(frames)
        else:
            tasks = [worker_messages.decode_task(frames)]
        for task in tasks:
            unpack_value(task.payload)
    except WireError as error:
        worker_messages.encode_error(400, str(error))
        return False
    return True


def _read_worker_reply(dice):
    """Check that the client can read each answer that the balancer accepts."""
    frames = damage_message(dice, samples.worker_reply(dice))
    pongs.decode_pong(WorkerId("a", 1), frames)
    worker_reply.decode_took_s(frames)
    single = worker_reply.decode_worker_reply(frames, BODY_BYTES_MAX, False)
    batch, _ = worker_reply.decode_batch_reply(frames, 2, BODY_BYTES_MAX, False)
    worker_reply.decode_worker_reply(frames, BODY_BYTES_MAX, True)
    worker_reply.decode_batch_reply(frames, 2, BODY_BYTES_MAX, True)
    answers = [reply for reply in (single, *batch) if reply.outcome is Outcome.ANSWER]
    for answer in answers:
        frame = encode_answer(answer, "a-1", 1, (), dice.choice((None, b"id")))
        reply = decode_reply(frame, unpack_value)
        assert (reply.worker, reply.status) in (("a-1", answer.status), ("a-1", 502)), reply
    return bool(answers)


def replies(dice):
    """Check that a client makes a result or an error of any reply, also with typed values."""
    answer = WorkerReply(Outcome.ANSWER, 200, dice.choice(samples.payloads()))
    frames = [encode_answer(answer, "a-1", 1, (), None), samples.REFUSAL]
    [frame] = dice.choices([*frames, encode_welcome("run", None, Limits(), True)], (8, 1, 1))
    frame = damage_frame(dice, frame)
    read_welcome(frame)
    try:
        reply = decode_reply(frame, unpack_value)
    except WireError:
        return False
    if reply.status != 200:
        str(error_for(reply))
    return reply.reason != "garbled"
