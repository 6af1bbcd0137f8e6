"""Find a parameter that is annotated as a pydantic model or a dataclass, but would get a dict."""

from collections.abc import Iterator
from dataclasses import is_dataclass
from typing import Any, get_args, get_origin

from balancer.protocol.values.registry import by_class
from balancer.worker.loading.annotations import is_model, names_of, resolve
from balancer.worker.loading.parameters import signature_of


def hint_about_validation(call: Any, *, gets_whole_request: bool) -> str:
    """Return a hint for the log that suggests ``@task(validate=True)``, if the function is
    annotated with a pydantic model or a dataclass but would get a plain dict. Otherwise return "".
    """
    signature = signature_of(call, trusts_decorators=True)
    parameters = [*signature.parameters.values()] if signature else []
    for parameter in parameters[:1] if gets_whole_request else parameters:
        for kind in _classes_in(resolve(parameter.annotation, names_of(call))):
            if (is_model(kind) or is_dataclass(kind)) and kind not in by_class:
                return (
                    f"is annotated with {kind.__name__}, which arrives as a dict. Write "
                    "@task(validate=True) to check and convert the argument. To keep the dict and "
                    "silence this hint, write @task(validate=False)"
                )
    return ""


def _classes_in(hint: Any) -> Iterator[type]:
    if isinstance(kind := get_origin(hint) or hint, type):
        yield kind
    for part in get_args(hint):
        yield from _classes_in(part)
