"""Make the arguments of a handler from its request: unpack it, validate it, or pass it whole.

The modules that do this are slow to import, so a worker loads them only for a function that needs
them.
"""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from balancer.worker.loading.handler_import import is_plain
from balancer.worker.task import validate_option_of

if TYPE_CHECKING:
    from balancer.worker.loading.parameters import Parameters


def taking_requests(
    call: Callable[..., Any], parameters: "Parameters | None"
) -> Callable[[Any], Any]:
    """Return a function that takes a request and calls ``call``. If it has ``parameters``, the
    items of the request fill them."""
    checked = _validating(call, parameters is not None) if validate_option_of(call) else call
    if parameters is not None:
        return _unpacking(checked, parameters)
    named = named_parameters(call)
    if named is None:
        return checked
    by_name = _unpacking(_validating(call, unpacks=True), named)
    return lambda request: by_name(request) if type(request) is dict else checked(request)


def named_parameters(call: Callable[..., Any]) -> "Parameters | None":
    """For a function that gets its request whole, return the parameters that a map fills because
    ``validate`` would refuse it as the first argument. Return None if it gets maps whole, too."""
    if not validate_option_of(call):
        return None
    from balancer.worker.loading.validation import parameters_for_maps

    return parameters_for_maps(call)


def _unpacking(call: Callable[..., Any], parameters: "Parameters") -> Callable[[Any], Any]:
    def call_with_items(request: Any) -> Any:
        arguments, keywords = parameters.arguments_from(request)
        return call(*arguments, **keywords)

    return call_with_items


def _validating(call: Callable[..., Any], unpacks: bool) -> Callable[..., Any]:
    from balancer.worker.loading.validation import argument_validator

    validate = argument_validator(call, unpacks=unpacks)

    def validate_and_call(*arguments: Any, **keywords: Any) -> Any:
        converted, keywords = validate(*arguments, **keywords)
        return call(*converted, **keywords)

    return validate_and_call


def batch_validator(batch: Callable[..., Any]) -> Callable[[Any], Any] | None:
    """Return the function that converts one request for ``batch``, if that has ``validate``."""
    if not validate_option_of(batch):
        return None
    from balancer.worker.loading.validation import request_validator

    return request_validator(batch)


def mention_options(call: Callable[..., Any], *, gets_whole_request: bool) -> None:
    """Name ``unpack`` and ``validate`` in the log if a function may need them, once a pool."""
    if os.environ.get("WORKER_NUMBER", "1") != "1":
        return
    hints = []
    if gets_whole_request and not is_plain(call) and named_parameters(call) is None:
        from balancer.worker.loading.parameters import hint_about_unpacking

        hints.append(hint_about_unpacking(call))
    # No model or dataclass exists unless this module is loaded.
    if "dataclasses" in sys.modules and validate_option_of(call) is None:
        from balancer.worker.loading.annotations import hint_about_validation

        with suppress(Exception):  # it runs user code, and must not keep a worker from starting
            hints.append(hint_about_validation(call, gets_whole_request=gets_whole_request))
    for hint in filter(None, hints):
        print(getattr(call, "__qualname__", type(call).__name__), hint, file=sys.stderr)
