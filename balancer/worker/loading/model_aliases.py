"""Find a field of a pydantic model that would lose its value in a call by ``client.function``.

The client sends a model as the dict that ``model_dump()`` returns, its *dump*. The worker looks
each field up in that dict by the field's alias, or else by its name. A few models dump a field
under a key where that lookup does not find it, and the field would silently get its default.
"""

from collections.abc import Iterator
from typing import Any

from balancer.errors.handler import BadRequest

_BY_NAME = ("validate_by_name", "populate_by_name")


def check_aliases(core_schema: Any) -> None:
    """Raise BadRequest unless each model in the schema can read its own dump."""
    for model in _models_in(core_schema):
        _check_fields(model, reads_names=True)
        # pydantic does not pass its option ``by_name`` through a model's custom ``__init__``. Such
        # a model, and the models inside it, read fields by name only if their configuration says
        # so.
        if model.__pydantic_custom_init__:
            for inner in _models_in(model.__pydantic_core_schema__):
                _check_fields(inner, reads_names=any(map(inner.model_config.get, _BY_NAME)))


def _models_in(schema: Any) -> Iterator[Any]:
    if isinstance(schema, dict):
        if schema.get("type") == "model" and hasattr(schema.get("cls"), "model_fields"):
            yield schema["cls"]
        schema = [*schema.values()]
    if isinstance(schema, list | tuple):
        for part in schema:
            yield from _models_in(part)


def _check_fields(model: Any, *, reads_names: bool) -> None:
    fields = {name: field for name, field in model.model_fields.items() if not field.exclude}
    dumps_aliases = model.model_config.get("serialize_by_alias")
    dumped = {
        name: (dumps_aliases and one.serialization_alias) or name for name, one in fields.items()
    }
    for name, field in fields.items():
        alias = field.validation_alias or name
        keys = [*getattr(alias, "choices", [alias]), *[name] * reads_names]
        if next((key for key in keys if key in dumped.values()), None) != dumped[name]:
            raise BadRequest(
                f"{model.__name__}.{name} is sent as {dumped[name]!r}, but read from {alias!r}: "
                "give the field the same alias for serialization and validation, and set "
                "serialize_by_alias=True in model_config"
            )
