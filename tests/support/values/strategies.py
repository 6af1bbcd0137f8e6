"""Hypothesis strategies for values that can be sent."""

from datetime import UTC

from hypothesis import strategies as st

TEXTS = st.text("a1 /\0\né€😀", max_size=40)
"""Characters of each length in UTF-8. With all of Unicode, Hypothesis needs seconds to start."""
_PLAIN = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats(allow_nan=False)
    | TEXTS
    | st.binary()
)
_TYPED = (
    st.dates()
    | st.times()
    | st.datetimes(timezones=st.sampled_from((None, UTC)))
    | st.timedeltas()
    | st.decimals()
    | st.uuids()
    | st.complex_numbers()
)


def _nested(leaves, keys):
    return st.recursive(
        leaves, lambda inner: st.lists(inner) | st.dictionaries(keys, inner), max_leaves=6
    )


PLAIN_VALUES = _nested(_PLAIN, TEXTS)
"""What msgpack has a form for."""
TYPED_VALUES = _nested(_TYPED | _PLAIN, TEXTS | st.dates())
