"""The marks of an *exact call*: a payload that holds a function's arguments, and not one value.

Its value is an array: the positional arguments, and then a map of the keywords. The mark is no
plain msgpack, so no data can be taken for such a call.
"""

from balancer.wire.encoding import Blob
from balancer.wire.payloads.map_chunks import CHUNK_HEAD
from balancer.wire.payloads.typed_payload import MARK, TYPES_AT, head_for, view_of

CALL_MARK = b"\x94\xa6object\xa5*call\x90"
"""How the types of a call begin: ``["object", "*call", [], description]`` without its last item. A
reader up to 0.13.0 fails at the empty list, and so does not take the call for one value."""
CALL_HEAD = head_for(CALL_MARK + b"\xc0")
"""What stands before the array if plain msgpack can represent all arguments."""
CALLS_HEAD = CHUNK_HEAD + bytes((MARK,))
"""The start of a map chunk in which each item is such an array."""


def has_exact_calls(payload: Blob) -> bool:
    """Return True for an exact call, and for a map chunk of them."""
    start = payload if type(payload) is bytes else bytes(view_of(payload)[: len(CALL_HEAD)])
    if start.startswith(CHUNK_HEAD):
        return start.startswith(CALLS_HEAD)
    return start.startswith(CALL_MARK, TYPES_AT) and start[0] == MARK
