"""Have pydantic check and convert arguments: all of them for ``@task(validate=True)``, and
otherwise one that does not fit its annotation.

pydantic does not wrap the handler itself, but a stand-in: a function with the handler's signature
that only returns its arguments. So a ``ValidationError`` that the handler raises stays an error of
the handler, and is not taken for a wrong request.
"""

from collections.abc import Callable
from contextlib import suppress
from inspect import Parameter, Signature
from typing import Annotated, Any, get_args, get_origin

lazy import pydantic
lazy from pydantic_core import ArgsKwargs, SchemaError, SchemaValidator

from balancer.errors.handler import BadRequest
from balancer.system.text.printable_text import excerpt
from balancer.system.text.run_and_install_commands import how_to_install
from balancer.worker.contract.misfits import TEXT_CHARACTERS_MAX, takes_and_got, value_text
from balancer.worker.loading.annotations import Undefined, evaluate, names_of
from balancer.worker.loading.handler_import import UnknownHandler
from balancer.worker.loading.parameters import Arguments, Parameters, fixed_keywords, signature_of
from balancer.worker.logs.error_log import print_note
lazy from balancer.worker.contract.validated_models import CONFIG, failing_fast

PROBLEMS_MAX = 10
Validator = Callable[[Arguments, bool], Arguments]
"""Takes arguments, and returns them converted or raises BadRequest. With True, a model's field that
has an alias is also filled by its name."""


def argument_validator(call: Any, *, is_batch: bool, is_open: bool) -> Validator:
    """Return the validator for a function with ``validate=True``, or for one item of its list if it
    is ``batch()``. ``is_open`` says that a caller can set all its parameters. Raise UnknownHandler
    if the annotations cannot be used."""
    signature = _evaluated_signature(call)
    if is_batch:
        signature = _signature_of_item(call, next(iter(signature.parameters.values())))
    elif not is_open and len(Parameters(signature, fixed_keywords(call)).required) > 1:
        # The function requires several arguments, but gets its request whole, so a decorator must
        # supply the others. It is unknown which parameter gets the request.
        raise _unusable(call, "has several parameters: add unpack=True to its @task")
    try:
        return _validator(failing_fast(_schema_of(signature, {})), signature)
    except ModuleNotFoundError:
        fix = how_to_install("pydantic")
        raise UnknownHandler(f"@task(validate=True) needs the extra 'validate': {fix}") from None
    except (pydantic.PydanticUserError, pydantic.PydanticUndefinedAnnotation) as error:
        problem = f"has an annotation that pydantic does not support: {error.message}"
        raise _unusable(call, problem) from error


def value_converter(name: str, hint: Any) -> Callable[[Any], Any]:
    """Return a function that converts the value of one parameter, or raises BadRequest. Raise
    ModuleNotFoundError without pydantic. What pydantic cannot use is logged, and not checked."""
    signature = Signature([Parameter(name, Parameter.POSITIONAL_ONLY, annotation=hint)])
    undefined: dict[str, Any] = {}
    name_error = pydantic.PydanticUndefinedAnnotation
    while True:
        try:
            validate = _validator(
                failing_fast(_schema_of(signature, undefined), is_lenient=True), signature
            )
            break
        except Exception as error:  # making a schema runs user code, which may raise anything
            if not isinstance(error, name_error) or error.name in undefined:
                print_note(
                    f"pydantic cannot use the annotation of {name!r}: {excerpt(str(error), 200)}"
                )
                is_annotated = get_origin(hint) is Annotated
                return (
                    value_converter(name, get_args(hint)[0])
                    if is_annotated
                    else lambda value: value
                )
            # The type of a field may be imported only for type checkers.
            undefined[str(error.name)] = Undefined
    return lambda value: validate(([value], {}), False)[0][0]


def _signature_of_item(batch: Any, first: Parameter) -> Signature:
    kind, items = get_origin(first.annotation), get_args(first.annotation)
    if not (isinstance(kind, type) and issubclass(list, kind) and len(items) == 1):
        raise _unusable(
            batch,
            f"needs a list annotation on its parameter: write {first.name}: list[X], where X is "
            "the type to validate each request against",
        )
    return Signature([Parameter("request", Parameter.POSITIONAL_ONLY, annotation=items[0])])


def _evaluated_signature(call: Any) -> Signature:
    signature = signature_of(call, trusts_decorators=True)
    parameters = [*signature.parameters.values()] if signature else []
    if all(one.annotation is one.empty for one in parameters):
        raise _unusable(call, "has no annotated parameter: annotate one, or remove validate=True")
    return Signature([one.replace(annotation=_type_of(one, call)) for one in parameters])


def _type_of(parameter: Parameter, call: Any) -> Any:
    if parameter.annotation is parameter.empty:
        return Any
    try:
        return evaluate(parameter.annotation, names_of(call))
    except Exception as error:  # an annotation is any expression, and may raise anything
        fix = "define or import the names in the annotation at the top level of the module"
        problem = (
            f"has an annotation on {parameter.name!r} that cannot be evaluated ({error}): {fix}"
        )
        raise _unusable(call, problem) from error


def _schema_of(signature: Signature, names: dict[str, Any]) -> Any:
    """Return pydantic's schema of a call. ``names`` defines what the annotations' modules lack."""

    def stand_in(*arguments: Any, **keywords: Any) -> Any:
        return [*arguments], keywords

    stand_in.__signature__ = signature  # type: ignore[attr-defined]
    stand_in.__annotations__ = {name: one.annotation for name, one in signature.parameters.items()}
    config = CONFIG | {"defer_build": True}
    adapter: Any = pydantic.TypeAdapter(stand_in, config=config)  # type: ignore[arg-type]
    with suppress(SchemaError):  # pydantic's own validator is not used, and fails for a Protocol
        adapter.rebuild(_types_namespace=names)  # this raises if a class uses an undefined name
    return adapter.core_schema


def _validator(validator: SchemaValidator, signature: Signature) -> Validator:
    check = validator.validate_python

    def validate(arguments: Arguments, by_name: bool) -> Arguments:
        items, named = arguments
        try:
            converted: Arguments = check(ArgsKwargs((*items,), named), by_name=by_name or None)
            return converted
        except pydantic.ValidationError as error:
            problems = error.errors(include_url=False)
        raise BadRequest(_explain(problems, signature, arguments))

    return validate


def _explain(problems: list[Any], signature: Signature, arguments: Arguments) -> str:
    """Return what is wrong with each field, and what each wrong parameter takes and has got."""
    every = signature.parameters
    positional = [name for name, one in every.items() if one.kind <= one.VAR_POSITIONAL]
    other = next((one for one in every.values() if one.kind is one.VAR_KEYWORD), None)
    given: dict[int | str, Any] = dict([*enumerate(arguments[0]), *arguments[1].items()])
    texts, summaries = [], {}
    for problem in problems[:PROBLEMS_MAX]:
        place, *fields = problem["loc"]
        name = positional[min(place, len(positional) - 1)] if type(place) is int else place
        path = ".".join(excerpt(str(part)) for part in [name, *fields])
        text = f"{path}: {excerpt(problem['msg'], TEXT_CHARACTERS_MAX)}"
        # A text that breaks only a rule, such as a password that is too short, is not repeated.
        is_shown = fields and problem["type"].endswith(
            ("_type", "_parsing", "enum", "literal_error")
        )
        texts.append(f"{text}, not {value_text(problem['input'])}" if is_shown else text)
        if place in given and (parameter := every.get(name, other)):
            summaries[name] = takes_and_got(excerpt(name), parameter.annotation, given[place])
    texts += [f"and {len(problems) - PROBLEMS_MAX} more"] * (len(problems) > PROBLEMS_MAX)
    return "; ".join([*texts, *summaries.values()])


def _unusable(call: Any, problem: str) -> UnknownHandler:
    name = getattr(call, "__qualname__", type(call).__name__)
    return UnknownHandler(f"with validate=True, {name} {problem}")
