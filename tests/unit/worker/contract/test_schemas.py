"""A Python type becomes a JSON schema."""

from dataclasses import dataclass
from typing import Any, Literal

import pytest

from balancer.worker.contract.schemas import Schemas

OF_REQUESTS = Schemas(is_answer=False)
INTEGER = {"type": "integer"}


@dataclass
class Picture:
    width: int
    height: int = 1


@pytest.mark.parametrize(
    ("hint", "schema"),
    [
        (Any, {}),
        (int | None, {"anyOf": [INTEGER, {"type": "null"}]}),
        (Literal["a", 1], {"enum": ["a", 1]}),
        (list[int], {"type": "array", "items": INTEGER}),
        (dict[str, int], {"type": "object", "additionalProperties": INTEGER}),
    ],
)
def test_a_standard_type_has_its_schema(hint, schema):
    assert OF_REQUESTS.of(hint) == schema


def test_the_fields_of_a_dataclass_are_required_unless_they_have_a_default():
    schema = OF_REQUESTS.of(Picture)
    assert schema["properties"] == {"width": INTEGER, "height": INTEGER}
    assert schema["required"] == ["width"]


def test_bytes_are_a_file_in_a_request_and_base64_in_an_answer():
    assert OF_REQUESTS.of(bytes) == {"type": "string", "format": "binary"}
    assert Schemas(is_answer=True).of(bytes) == {"type": "string", "contentEncoding": "base64"}
