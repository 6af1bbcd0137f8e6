"""Check the arguments of an exact call: one through ``client.function``, or one with several
arguments. Python binds them to the parameters as in a direct call."""

from typing import Any

from balancer.errors.handler import BadRequest
from balancer.system.text.printable_text import excerpt, quoted
from balancer.worker.task import unpack_option_of
lazy from balancer.worker.loading.parameters import fixed_keywords, layers_of, signature_of

_AS_LIST = "to send several values as one argument, put them in a list"
_ONE_VALUE = f"the handler takes one value: pass exactly one argument, by position; {_AS_LIST}"


def check_arguments(call: Any, is_batch: bool, count: int, *names: str) -> None:
    """Raise BadRequest if it is known that the function cannot be called with this number of
    positional arguments, and with these keywords."""
    if (is_batch or unpack_option_of(call) is False) and (count != 1 or names):
        raise BadRequest(_ONE_VALUE)
    if is_batch:
        return
    bound = fixed_keywords(call)
    for name in bound.intersection(names):
        raise BadRequest(
            f"the handler is a functools.partial that fixes the argument {quoted(name)}, so a "
            "client cannot pass that argument: leave it out of the call"
        )
    if (signature := signature_of(call)) is None:
        return
    every = signature.parameters.values()
    # A decorator may add keyword-only parameters of its own.
    wrappers = [one for one in layers_of(call) if hasattr(one, "__wrapped__")]
    added = {name for one in wrappers for name in getattr(one, "__kwdefaults__", None) or ()}
    free = added - signature.parameters.keys()
    keywords = {name: None for name in names if name not in free}
    try:
        signature.bind(*range(count), **keywords)
    except TypeError as error:
        known = ", ".join(one.name for one in every if one.name not in bound) or "none"
        has_too_many = 0 < sum(one.kind < one.VAR_POSITIONAL for one in every) < count
        fix = f"; {_AS_LIST}" if has_too_many else ""
        raise BadRequest(f"{excerpt(str(error), 200)}; the parameters are: {known}{fix}") from None
