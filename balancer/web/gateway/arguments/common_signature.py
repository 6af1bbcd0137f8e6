"""Find the signature for a path whose requests may go to any of several functions.

Versions of one function, such as a stable one and its canary, keep the parameters that all have and
convert alike. The texts of other parameters stay text, and a query does not set them.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

from balancer.web.gateway.arguments.signature import Signature
from balancer.web.gateway.request_schemas import choices_of, field_of, is_list, part_of

UNKNOWN = "the text of a form is not converted, and the query is ignored"


def common_signature(signatures: Sequence[Signature]) -> Signature:
    """Return the signature that is right for each of these."""
    first = signatures[0]
    if all(one == first for one in signatures):
        return first
    shared = [name for name in first.names if all(name in one.names for one in signatures)]
    alike = [name for name in shared if _are_equal([_reading(one, name) for one in signatures])]
    if not _are_versions(signatures, shared) or first.names[0] not in alike:
        schema = first.schema if _are_equal([one.schema for one in signatures]) else {}
        return Signature(schema, doubt=f"its handlers have different signatures, so {UNKNOWN}")
    others = ", ".join(sorted({name for one in signatures for name in one.names} - {*alike}))
    fields = {name: field_of(first.schema, name) for name in alike}
    return replace(
        first,
        schema={"properties": fields} if first.by_name else first.schema,
        names=alike,
        required=[name for name in alike if all(name in one.required for one in signatures)],
        positions=None if first.positions is None else _common_positions(signatures),
        text_types={name: kind for name, kind in first.text_types.items() if name in alike},
        later_file=first.later_file if first.later_file in alike else "",
        validates=all(one.validates for one in signatures),
        doubt=others and f"its handlers differ in {others}, for which {UNKNOWN}",
    )


def _are_versions(signatures: Sequence[Signature], shared: list[str]) -> bool:
    """Return True if the functions take a request in the same way, and each of them can be called
    with the parameters that they share."""
    ways = [
        (one.names[:1], one.by_name, one.positions is None, one.takes_bytes) for one in signatures
    ]
    whole_requests = [one.schema for one in signatures if not one.by_name]
    required = {name for one in signatures for name in one.required}
    return (
        bool(shared) and _are_equal(ways) and _are_equal(whole_requests) and required <= {*shared}
    )


def _reading(signature: Signature, name: str) -> object:
    """Return all that decides how the parts of a form become the argument of a parameter."""
    field = field_of(signature.parameters(), name)
    kinds = [(one.get("type"), one.get("format")) for one in choices_of(part_of(field))]
    return signature.text_types.get(name), is_list(field), kinds


def _common_positions(signatures: Sequence[Signature]) -> list[str]:
    places = zip(*[one.positions or () for one in signatures], strict=False)
    return [names[0] for names in takewhile(_are_equal, places)]


def _are_equal(values: Sequence[object]) -> bool:
    return all(one == values[0] for one in values)
