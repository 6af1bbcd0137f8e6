"""Refuse the result of an HTTP call if it has a NaN or an infinity, which JSON lacks.

The gateway would refuse it, too, but only after the balancer has counted and traced the request as
a success. The gateway still finds all else that JSON lacks, and checks the chunks of a stream.
"""

import re

from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.encoding import WireError, decode_payload
from balancer.protocol.wire.payloads import HTTP, flags_of
from balancer.protocol.wire.task import Task
lazy from balancer.protocol.bodies.json_problems import CANNOT_BE_WRITTEN, json_problem

_ZEROS = bytes(6)
_NOT_FINITE = rb"\xcb[\x7f\xff][\xf0\xf8]" + _ZEROS
"""The msgpack of NaN and of infinity, with either sign."""


def refusal_of_nan(task: Task, packed: bytes) -> list[bytes] | None:
    """Return the error reply for this msgpack of a result, or None if the result may be sent."""
    # Most results lack the zeros, which are much quicker to find than the pattern.
    if task.is_for_python or flags_of(task.payload) != HTTP or _ZEROS not in packed:
        return None
    if not re.search(_NOT_FINITE, packed):
        return None
    try:
        problem = json_problem(decode_payload(packed))  # the match may be a part of some bytes
    except WireError:
        return None
    return worker_messages.encode_not_json(CANNOT_BE_WRITTEN, problem) if problem else None
